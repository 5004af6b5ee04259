//! The ways to sign, and their names in certificates and in TLS.

use ring::digest;
use rustls::SignatureScheme;

use crate::reader::{INTEGER, NULL, Reader, constructed};

const RSA_PSS: &str = "1.2.840.113549.1.1.10";
const MGF1: &str = "1.2.840.113549.1.1.8";

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Hash {
    Sha1,
    Sha256,
    Sha384,
    Sha512,
}

impl Hash {
    pub(crate) fn algorithm(self) -> &'static digest::Algorithm {
        match self {
            Self::Sha1 => &digest::SHA1_FOR_LEGACY_USE_ONLY,
            Self::Sha256 => &digest::SHA256,
            Self::Sha384 => &digest::SHA384,
            Self::Sha512 => &digest::SHA512,
        }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Scheme {
    RsaPkcs1(Hash),
    /// The salt is as long as the hash.
    RsaPss(Hash),
    RsaPssWithAnySalt(Hash),
    /// The signature is DER.
    Ecdsa(Hash),
    /// The signature is its two numbers side by side, as in JSON Web Signatures.
    EcdsaFixed(Hash),
    Ed25519,
}

/// What a peer may sign a handshake with, the preferred ones first.
pub(crate) const TLS_SCHEMES: [(SignatureScheme, Scheme); 10] = [
    (SignatureScheme::ECDSA_NISTP256_SHA256, Scheme::Ecdsa(Hash::Sha256)),
    (SignatureScheme::ECDSA_NISTP384_SHA384, Scheme::Ecdsa(Hash::Sha384)),
    (SignatureScheme::ED25519, Scheme::Ed25519),
    (SignatureScheme::RSA_PSS_SHA256, Scheme::RsaPss(Hash::Sha256)),
    (SignatureScheme::RSA_PSS_SHA384, Scheme::RsaPss(Hash::Sha384)),
    (SignatureScheme::RSA_PSS_SHA512, Scheme::RsaPss(Hash::Sha512)),
    (SignatureScheme::RSA_PKCS1_SHA256, Scheme::RsaPkcs1(Hash::Sha256)),
    (SignatureScheme::RSA_PKCS1_SHA384, Scheme::RsaPkcs1(Hash::Sha384)),
    (SignatureScheme::RSA_PKCS1_SHA512, Scheme::RsaPkcs1(Hash::Sha512)),
    (SignatureScheme::ECDSA_NISTP521_SHA512, Scheme::Ecdsa(Hash::Sha512)),
];

/// The object identifiers of the schemes without parameters.
pub(crate) const IDENTIFIERS: [(&str, Scheme); 10] = [
    ("1.2.840.113549.1.1.5", Scheme::RsaPkcs1(Hash::Sha1)),
    ("1.3.14.3.2.29", Scheme::RsaPkcs1(Hash::Sha1)),
    ("1.2.840.113549.1.1.11", Scheme::RsaPkcs1(Hash::Sha256)),
    ("1.2.840.113549.1.1.12", Scheme::RsaPkcs1(Hash::Sha384)),
    ("1.2.840.113549.1.1.13", Scheme::RsaPkcs1(Hash::Sha512)),
    ("1.2.840.10045.4.1", Scheme::Ecdsa(Hash::Sha1)),
    ("1.2.840.10045.4.3.2", Scheme::Ecdsa(Hash::Sha256)),
    ("1.2.840.10045.4.3.3", Scheme::Ecdsa(Hash::Sha384)),
    ("1.2.840.10045.4.3.4", Scheme::Ecdsa(Hash::Sha512)),
    ("1.3.101.112", Scheme::Ed25519),
];

impl Scheme {
    pub(crate) fn of_identifier(identifier: &str, parameters: &[u8]) -> Option<Self> {
        match IDENTIFIERS.iter().find(|(known, _)| *known == identifier) {
            Some((_, Self::Ed25519)) if !parameters.is_empty() => None,
            Some((_, scheme)) => Some(*scheme),
            None if identifier == RSA_PSS => pss_hash(parameters).map(Self::RsaPss),
            None => None,
        }
    }

    pub(crate) fn of_tls(scheme: SignatureScheme) -> Option<Self> {
        TLS_SCHEMES.iter().find(|(known, _)| *known == scheme).map(|(_, scheme)| *scheme)
    }

    pub(crate) fn uses_sha1(self) -> bool {
        matches!(self, Self::RsaPkcs1(Hash::Sha1) | Self::Ecdsa(Hash::Sha1))
    }
}

/// Only if the mask uses the same hash, and the salt is as long.
fn pss_hash(parameters: &[u8]) -> Option<Hash> {
    let mut parameters = Reader::of_sequence(parameters)?;
    let hash = read_hash(parameters.enter(constructed(0))?)?;
    let (mask, mask_parameters) = parameters.enter(constructed(1))?.algorithm()?;
    let salt_bytes = parameters.enter(constructed(2))?.number(INTEGER)?;
    let trailer = parameters.enter_optional(constructed(3))?.optional_number(INTEGER)?;
    let is_usual = mask == MGF1
        && read_hash(Reader::new(mask_parameters)) == Some(hash)
        && salt_bytes as usize == hash.algorithm().output_len()
        && trailer.is_none_or(|trailer| trailer == 1);
    is_usual.then_some(hash)
}

fn read_hash(mut reader: Reader<'_>) -> Option<Hash> {
    let (identifier, [] | NULL) = reader.algorithm()? else { return None };
    match identifier.as_str() {
        "2.16.840.1.101.3.4.2.1" => Some(Hash::Sha256),
        "2.16.840.1.101.3.4.2.2" => Some(Hash::Sha384),
        "2.16.840.1.101.3.4.2.3" => Some(Hash::Sha512),
        _ => None,
    }
}
