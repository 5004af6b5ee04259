//! Reads PEM as Go does: malformed blocks and the text between blocks are skipped.

use base64::{
    Engine, alphabet,
    engine::{GeneralPurpose, GeneralPurposeConfig},
};

pub const CERTIFICATE: &str = "CERTIFICATE";
const BASE64: GeneralPurpose =
    GeneralPurpose::new(&alphabet::STANDARD, GeneralPurposeConfig::new().with_decode_allow_trailing_bits(true));
const LINE_BYTES: usize = 48;

pub struct Block<'a> {
    pub label: &'a str,
    pub has_headers: bool,
    pub der: Vec<u8>,
}

pub fn blocks(pem: &str) -> impl Iterator<Item = Block<'_>> {
    let starts_with_block = pem.strip_prefix("-----BEGIN ");
    let chunks = starts_with_block.unwrap_or(pem).split("\n-----BEGIN ").skip(usize::from(starts_with_block.is_none()));
    chunks.filter_map(|chunk| {
        let (content, end) = chunk.split_once("\n-----END ")?;
        let mut lines = content.lines();
        let first = lines.next()?.trim_end();
        let label = first.strip_suffix("-----")?;
        if end.lines().next().map(str::trim_end) != Some(first) {
            return None;
        }
        let headers = lines.clone().take_while(|line| line.contains(':')).count();
        let base64: String = lines.skip(headers).flat_map(str::split_ascii_whitespace).collect();
        Some(Block { label, has_headers: headers > 0, der: BASE64.decode(base64).ok()? })
    })
}

/// The DER of each certificate.
pub fn certificates(pem: &str) -> impl Iterator<Item = Vec<u8>> {
    blocks(pem).filter(|block| block.label == CERTIFICATE && !block.has_headers).map(|block| block.der)
}

pub fn encode(label: &str, der: &[u8]) -> String {
    let lines: String = der.chunks(LINE_BYTES).map(|chunk| BASE64.encode(chunk) + "\n").collect();
    format!("-----BEGIN {label}-----\n{lines}-----END {label}-----\n")
}
