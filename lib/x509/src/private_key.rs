//! Loads and generates private keys. rustls alone refuses several that Go and nginx use: P-521 keys, RSA keys of unusual sizes, and any
//! key whose certificate has version 1.

use std::{fmt, sync::Arc};

use p521::{ecdsa::signature::Signer as _, elliptic_curve::Generate};
use ring::{
    rand::SystemRandom,
    signature::{ECDSA_P256_SHA256_ASN1_SIGNING, ECDSA_P384_SHA384_ASN1_SIGNING, EcdsaKeyPair},
};
use rsa::{
    pkcs1::DecodeRsaPrivateKey,
    pkcs8::{DecodePrivateKey, EncodePrivateKey, EncodePublicKey},
    sha2::Sha256,
};
use rustls::{
    Error, SignatureAlgorithm, SignatureScheme,
    crypto::ring::sign::any_supported_type,
    pki_types::{CertificateDer, PrivateKeyDer, SubjectPublicKeyInfoDer},
    sign::{CertifiedKey, Signer, SigningKey},
};

use crate::{certificate::encoded_key, pem};

/// PKCS #8 of an Ed25519 key up to its seed (RFC 8410). ring writes version 2, which older OpenSSL cannot read.
const ED25519_PREFIX: [u8; 16] = [0x30, 0x2e, 0x02, 0x01, 0x00, 0x30, 0x05, 0x06, 0x03, 0x2b, 0x65, 0x70, 0x04, 0x22, 0x04, 0x20];

#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum KeyError {
    #[error("there is no readable certificate in PEM")]
    NoCertificate,
    #[error("there is no private key in PEM, or the key has a password")]
    NoKey,
    #[error("the key is not RSA with 1,024 to 8,192 bits, ECDSA with P-256, P-384 or P-521, or Ed25519")]
    Unsupported,
    #[error("the key does not belong to the first certificate")]
    Mismatch,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum KeyType {
    Rsa { bits: usize },
    P256,
    P384,
    P521,
    Ed25519,
}

impl KeyType {
    /// A new key in PKCS #8. An RSA key can take seconds. `None` if the machine has no random numbers.
    pub fn generate(self) -> Option<Vec<u8>> {
        let random = SystemRandom::new();
        let ecdsa = |curve| Some(EcdsaKeyPair::generate_pkcs8(curve, &random).ok()?.as_ref().to_vec());
        match self {
            Self::P256 => ecdsa(&ECDSA_P256_SHA256_ASN1_SIGNING),
            Self::P384 => ecdsa(&ECDSA_P384_SHA384_ASN1_SIGNING),
            Self::P521 => Some(p521::SecretKey::try_generate().ok()?.to_pkcs8_der().ok()?.as_bytes().to_vec()),
            Self::Ed25519 => Some([&ED25519_PREFIX[..], &ring::rand::generate::<[u8; 32]>(&random).ok()?.expose()].concat()),
            Self::Rsa { bits } => {
                let key = rsa::PrivateKey::new(&mut p521::elliptic_curve::common::getrandom::SysRng, bits).ok()?;
                Some(key.to_pkcs8_der().ok()?.as_bytes().to_vec())
            }
        }
    }
}

/// Reads the first private key of a PEM text. As in Go, its content tells its format, and not its label.
pub fn from_pem(text: &str) -> Result<Arc<dyn SigningKey>, KeyError> {
    let block = pem::blocks(text).find(|block| block.label.ends_with("PRIVATE KEY")).ok_or(KeyError::NoKey)?;
    if block.has_headers || block.label.starts_with("ENCRYPTED") {
        return Err(KeyError::NoKey);
    }
    let key = PrivateKeyDer::try_from(block.der).map_err(|_| KeyError::Unsupported)?;
    any_supported_type(&key).ok().or_else(|| UnusualKey::read(&key)).ok_or(KeyError::Unsupported)
}

/// Reads a chain and the key of its first certificate, both in PEM. Whether the chain is valid is for the peer to decide.
pub fn with_chain(chain: &str, key: &str) -> Result<CertifiedKey, KeyError> {
    let chain: Vec<CertificateDer<'static>> = pem::certificates(chain).map(CertificateDer::from).collect();
    let certified = chain.first().and_then(|leaf| encoded_key(leaf)).ok_or(KeyError::NoCertificate)?;
    let key = from_pem(key)?;
    if key.public_key().is_some_and(|public| public.as_ref() != certified) {
        return Err(KeyError::Mismatch);
    }
    Ok(CertifiedKey::new(chain, key))
}

/// A key that ring cannot use. Signing with it is many times slower.
#[derive(Clone)]
enum UnusualKey {
    P521(Arc<p521::ecdsa::SigningKey>),
    Rsa(Arc<rsa::PrivateKey>),
}

impl fmt::Debug for UnusualKey {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.algorithm().fmt(formatter)
    }
}

impl UnusualKey {
    fn read(key: &PrivateKeyDer<'_>) -> Option<Arc<dyn SigningKey>> {
        let der = key.secret_der();
        let key = match p521::SecretKey::from_der(der) {
            Ok(key) => UnusualKey::P521(Arc::new(key.into())),
            Err(_) => {
                UnusualKey::Rsa(Arc::new(rsa::PrivateKey::from_pkcs8_der(der).or(rsa::PrivateKey::from_pkcs1_der(der)).ok()?))
            }
        };
        Some(Arc::new(key))
    }
}

impl SigningKey for UnusualKey {
    fn choose_scheme(&self, offered: &[SignatureScheme]) -> Option<Box<dyn Signer>> {
        let possible: &[SignatureScheme] = match self {
            UnusualKey::P521(_) => &[SignatureScheme::ECDSA_NISTP521_SHA512],
            UnusualKey::Rsa(_) => &[SignatureScheme::RSA_PSS_SHA256, SignatureScheme::RSA_PKCS1_SHA256],
        };
        let scheme = *possible.iter().find(|scheme| offered.contains(scheme))?;
        Some(Box::new(UnusualSigner { key: self.clone(), scheme }))
    }

    fn public_key(&self) -> Option<SubjectPublicKeyInfoDer<'_>> {
        let encoded = match self {
            UnusualKey::P521(key) => p521::PublicKey::from(key.verifying_key()).to_public_key_der(),
            UnusualKey::Rsa(key) => key.to_public_key().to_public_key_der(),
        };
        Some(encoded.ok()?.into_vec().into())
    }

    fn algorithm(&self) -> SignatureAlgorithm {
        match self {
            UnusualKey::P521(_) => SignatureAlgorithm::ECDSA,
            UnusualKey::Rsa(_) => SignatureAlgorithm::RSA,
        }
    }
}

#[derive(Debug)]
struct UnusualSigner {
    key: UnusualKey,
    scheme: SignatureScheme,
}

impl Signer for UnusualSigner {
    fn sign(&self, message: &[u8]) -> Result<Vec<u8>, Error> {
        let signature = match &self.key {
            UnusualKey::P521(key) => key.try_sign(message).ok().map(|it: p521::ecdsa::DerSignature| it.as_bytes().to_vec()),
            UnusualKey::Rsa(key) if self.scheme == SignatureScheme::RSA_PSS_SHA256 => key.pss_sign::<Sha256>(message).ok(),
            UnusualKey::Rsa(key) => key.pkcs1v15_sign::<Sha256>(message).ok(),
        };
        signature.ok_or_else(|| Error::General("failed to sign the handshake".to_owned()))
    }

    fn scheme(&self) -> SignatureScheme {
        self.scheme
    }
}
