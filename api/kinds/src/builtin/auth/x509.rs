//! Reads PEM, certificates and certificate requests, and checks signatures.

use serde_json::Value;
use trireme_schema::{json::Json, normalize::decode_base64};
use x509_parser::{
    prelude::{FromDer, SubjectPublicKeyInfo, X509Certificate, X509CertificationRequest, X509Error},
    public_key::PublicKey,
};

use crate::validation::Field;

pub const CERTIFICATE: &str = "CERTIFICATE";
pub const UNVERIFIED: &str = "Trireme cannot verify signatures of this algorithm, so the signer must do it";

pub struct Block<'a> {
    pub label: &'a str,
    pub has_headers: bool,
    pub der: Vec<u8>,
}

/// The content of a field that is base64 in JSON.
pub fn bytes(field: &Value) -> Vec<u8> {
    decode_base64(field.text()).unwrap_or_default()
}

/// Like Go, this skips malformed blocks and the text between blocks.
pub fn blocks(pem: &str) -> impl Iterator<Item = Block<'_>> {
    let starts_with_block = pem.strip_prefix("-----BEGIN ");
    let pieces = starts_with_block.unwrap_or(pem).split("\n-----BEGIN ").skip(usize::from(starts_with_block.is_none()));
    pieces.filter_map(|piece| {
        let (content, end) = piece.split_once("\n-----END ")?;
        let mut lines = content.lines();
        let first = lines.next()?.trim_end();
        let label = first.strip_suffix("-----").filter(|_| end.lines().next().map(str::trim_end) == Some(first))?;
        let headers = lines.clone().take_while(|line| line.contains(':')).count();
        let base64: String = lines.skip(headers).flat_map(str::split_ascii_whitespace).collect();
        Some(Block { label, has_headers: headers > 0, der: decode_base64(&base64).ok()? })
    })
}

fn parse<'a, T: FromDer<'a, X509Error>>(der: &'a [u8]) -> Option<T> {
    T::from_der(der).ok().filter(|(rest, _)| rest.is_empty()).map(|(_, parsed)| parsed)
}

pub fn certificate(der: &[u8]) -> Option<X509Certificate<'_>> {
    parse(der)
}

pub fn request(der: &[u8]) -> Option<X509CertificationRequest<'_>> {
    parse(der)
}

pub fn public_key(der: &[u8]) -> Option<SubjectPublicKeyInfo<'_>> {
    parse(der)
}

/// `None` for other kinds of keys.
pub fn rsa_bits(key: &SubjectPublicKeyInfo) -> Option<usize> {
    let PublicKey::RSA(rsa) = key.parsed().ok()? else { return None };
    Some(rsa.modulus.iter().skip_while(|byte| **byte == 0).count() * 8)
}

/// Judges the result of a verification. Kubernetes knows algorithms that `ring` lacks, such as P-521 and short RSA keys. Their
/// signatures pass with a warning.
pub fn accepts_signature(field: &Field, key: &SubjectPublicKeyInfo, verified: Result<(), X509Error>) -> bool {
    let Err(error) = verified else { return true };
    let is_unsupported = match rsa_bits(key) {
        Some(bits) => (1024..2048).contains(&bits),
        None => error == X509Error::SignatureUnsupportedAlgorithm && matches!(key.parsed(), Ok(PublicKey::EC(_))),
    };
    if is_unsupported {
        field.warn(UNVERIFIED);
    }
    is_unsupported
}
