//! Public keys, and the verification of their signatures. ring verifies the usual ones. The others take many times longer.

use p521::ecdsa::signature::hazmat::PrehashVerifier;
use ring::signature::{self, RsaParameters, RsaPublicKeyComponents, UnparsedPublicKey, VerificationAlgorithm};
use rsa::{
    BoxedUint,
    sha2::{Digest, Sha256, Sha384, Sha512, digest::FixedOutputReset},
};

use crate::{
    Hash, Malformed, Scheme,
    reader::{INTEGER, NULL, Reader},
};

const RSA: &str = "1.2.840.113549.1.1.1";
const ECDSA: &str = "1.2.840.10045.2.1";
const ED25519: &str = "1.3.101.112";
const X25519: &str = "1.3.101.110";
const DSA: &str = "1.2.840.10040.4.1";
const MIN_RSA_BITS: usize = 1024;
/// Go has no limit for the keys of trusted CAs. Larger ones take seconds.
const MAX_RSA_BITS: usize = 16384;
const RING_RSA_BITS: std::ops::RangeInclusive<usize> = 2048..=8192;
const ED25519_KEY_BYTES: usize = 32;
const UNCOMPRESSED_POINT: u8 = 4;

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum PublicKey {
    /// Both numbers are big-endian, without leading zeros.
    Rsa {
        modulus: Vec<u8>,
        exponent: Vec<u8>,
    },
    /// An uncompressed point: the byte 4, x, y.
    P256(Vec<u8>),
    P384(Vec<u8>),
    P521(Vec<u8>),
    Ed25519(Vec<u8>),
    /// It verifies no signature.
    Unsupported,
}

impl PublicKey {
    /// Reads a SubjectPublicKeyInfo.
    pub fn from_der(der: &[u8]) -> Result<Self, Malformed> {
        Self::read(der).ok_or(Malformed("public key"))
    }

    fn read(der: &[u8]) -> Option<Self> {
        let mut info = Reader::of_sequence(der)?;
        let (algorithm, parameters) = info.algorithm()?;
        let bytes = info.whole_bytes()?;
        match (algorithm.as_str(), parameters) {
            (RSA, NULL) => read_rsa(bytes),
            (ECDSA, curve) => read_point(&Reader::new(curve).oid()?, bytes),
            (ED25519, []) if bytes.len() == ED25519_KEY_BYTES => Some(Self::Ed25519(bytes.to_vec())),
            (RSA | ED25519 | X25519 | DSA, _) => None,
            _ => Some(Self::Unsupported),
        }
    }

    pub fn rsa(modulus: &[u8], exponent: &[u8]) -> Self {
        Self::Rsa { modulus: without_leading_zeros(modulus), exponent: without_leading_zeros(exponent) }
    }

    /// `None` for other kinds of keys.
    pub fn rsa_bits(&self) -> Option<usize> {
        let Self::Rsa { modulus, .. } = self else { return None };
        Some(modulus.len() * 8 - modulus.first().map_or(0, |byte| byte.leading_zeros() as usize))
    }

    /// A scheme that does not fit this key gives false, too.
    pub fn verifies(&self, scheme: Scheme, message: &[u8], signature: &[u8]) -> bool {
        let with_ring = |algorithm: &'static dyn VerificationAlgorithm, key: &[u8]| {
            UnparsedPublicKey::new(algorithm, key).verify(message, signature).is_ok()
        };
        match (self, scheme) {
            (Self::Ed25519(key), Scheme::Ed25519) => with_ring(&signature::ED25519, key),
            (Self::P256(point), Scheme::Ecdsa(Hash::Sha256)) => with_ring(&signature::ECDSA_P256_SHA256_ASN1, point),
            (Self::P256(point), Scheme::EcdsaFixed(Hash::Sha256)) => with_ring(&signature::ECDSA_P256_SHA256_FIXED, point),
            (Self::P384(point), Scheme::Ecdsa(Hash::Sha384)) => with_ring(&signature::ECDSA_P384_SHA384_ASN1, point),
            (Self::P384(point), Scheme::EcdsaFixed(Hash::Sha384)) => with_ring(&signature::ECDSA_P384_SHA384_FIXED, point),
            (_, Scheme::Ecdsa(hash) | Scheme::EcdsaFixed(hash)) => {
                self.verify_ecdsa(scheme, ring::digest::digest(hash.algorithm(), message).as_ref(), signature).is_some()
            }
            (Self::Rsa { modulus, exponent }, _) => match ring_parameters(scheme, self.rsa_bits().unwrap_or(0)) {
                Some(parameters) => {
                    RsaPublicKeyComponents { n: modulus, e: exponent }.verify(parameters, message, signature).is_ok()
                }
                None => verify_rsa(modulus, exponent, scheme, message, signature).is_some(),
            },
            _ => false,
        }
    }

    fn verify_ecdsa(&self, scheme: Scheme, digest: &[u8], signature: &[u8]) -> Option<()> {
        macro_rules! verify_on {
            ($curve:ident, $point:expr) => {{
                let signature = match scheme {
                    Scheme::EcdsaFixed(_) => $curve::ecdsa::Signature::from_slice(signature),
                    _ => $curve::ecdsa::Signature::from_der(signature),
                };
                $curve::ecdsa::VerifyingKey::from_sec1_bytes($point).ok()?.verify_prehash(digest, &signature.ok()?).ok()
            }};
        }
        match self {
            Self::P256(point) => verify_on!(p256, point),
            Self::P384(point) => verify_on!(p384, point),
            Self::P521(point) => verify_on!(p521, point),
            _ => None,
        }
    }
}

fn read_rsa(der: &[u8]) -> Option<PublicKey> {
    let mut numbers = Reader::of_sequence(der)?;
    let modulus = numbers.unsigned(INTEGER).filter(|modulus| *modulus != [0])?;
    let exponent = numbers.number(INTEGER).filter(|exponent| (1..=i32::MAX as u32).contains(exponent))?;
    Some(PublicKey::rsa(modulus, &exponent.to_be_bytes()))
}

fn read_point(curve: &str, point: &[u8]) -> Option<PublicKey> {
    match curve {
        _ if point.first() != Some(&UNCOMPRESSED_POINT) => None,
        "1.2.840.10045.3.1.7" => p256::PublicKey::from_sec1_bytes(point).ok().map(|_| PublicKey::P256(point.to_vec())),
        "1.3.132.0.34" => p384::PublicKey::from_sec1_bytes(point).ok().map(|_| PublicKey::P384(point.to_vec())),
        "1.3.132.0.35" => p521::PublicKey::from_sec1_bytes(point).ok().map(|_| PublicKey::P521(point.to_vec())),
        _ => None,
    }
}

fn ring_parameters(scheme: Scheme, bits: usize) -> Option<&'static RsaParameters> {
    match scheme {
        Scheme::RsaPkcs1(Hash::Sha1) if bits >= MIN_RSA_BITS => Some(&signature::RSA_PKCS1_1024_8192_SHA1_FOR_LEGACY_USE_ONLY),
        _ if !RING_RSA_BITS.contains(&bits) => None,
        Scheme::RsaPkcs1(Hash::Sha256) => Some(&signature::RSA_PKCS1_2048_8192_SHA256),
        Scheme::RsaPkcs1(Hash::Sha384) => Some(&signature::RSA_PKCS1_2048_8192_SHA384),
        Scheme::RsaPkcs1(Hash::Sha512) => Some(&signature::RSA_PKCS1_2048_8192_SHA512),
        Scheme::RsaPss(Hash::Sha256) => Some(&signature::RSA_PSS_2048_8192_SHA256),
        Scheme::RsaPss(Hash::Sha384) => Some(&signature::RSA_PSS_2048_8192_SHA384),
        Scheme::RsaPss(Hash::Sha512) => Some(&signature::RSA_PSS_2048_8192_SHA512),
        _ => None,
    }
}

fn verify_rsa(modulus: &[u8], exponent: &[u8], scheme: Scheme, message: &[u8], signature: &[u8]) -> Option<()> {
    if signature.len() != modulus.len() || modulus.len() * 8 > MAX_RSA_BITS || exponent.is_empty() {
        return None;
    }
    let [modulus, exponent] = [modulus, exponent].map(BoxedUint::from_be_slice_vartime);
    let key = rsa::PublicKey::new_with_size_limits(modulus, exponent, MIN_RSA_BITS..=MAX_RSA_BITS).ok()?;
    match scheme {
        Scheme::RsaPkcs1(Hash::Sha256) => key.pkcs1v15_verify::<Sha256>(message, signature).ok(),
        Scheme::RsaPkcs1(Hash::Sha384) => key.pkcs1v15_verify::<Sha384>(message, signature).ok(),
        Scheme::RsaPkcs1(Hash::Sha512) => key.pkcs1v15_verify::<Sha512>(message, signature).ok(),
        Scheme::RsaPss(hash) | Scheme::RsaPssWithAnySalt(hash) => match hash {
            Hash::Sha1 => None,
            Hash::Sha256 => verify_pss::<Sha256>(&key, scheme, message, signature),
            Hash::Sha384 => verify_pss::<Sha384>(&key, scheme, message, signature),
            Hash::Sha512 => verify_pss::<Sha512>(&key, scheme, message, signature),
        },
        _ => None,
    }
}

fn verify_pss<D: Digest + FixedOutputReset>(
    key: &rsa::PublicKey,
    scheme: Scheme,
    message: &[u8],
    signature: &[u8],
) -> Option<()> {
    let mut padding = rsa::pss::Pss::<D>::new();
    if matches!(scheme, Scheme::RsaPssWithAnySalt(_)) {
        padding.salt_len = None;
    }
    key.verify(padding, &D::digest(message), signature).ok()
}

fn without_leading_zeros(number: &[u8]) -> Vec<u8> {
    number.iter().copied().skip_while(|byte| *byte == 0).collect()
}
