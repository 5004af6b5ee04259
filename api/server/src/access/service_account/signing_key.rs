//! A private key that signs JSON Web Tokens.

use base64::{Engine, prelude::BASE64_URL_SAFE_NO_PAD};
use rustls::{SignatureScheme, sign::Signer};
use serde_json::{Value, json};
use trireme_x509::{
    PublicKey, der, pem,
    private_key::{self, KeyError, KeyType},
};

use crate::expiring_cache::digest;

pub struct SigningKey {
    /// The hash of the public key, as Kubernetes makes it.
    pub(crate) id: String,
    algorithm: &'static str,
    /// The members of the JSON Web Key that describe the key itself.
    public_members: Value,
    /// The length of each number in an ECDSA signature. `None` for RSA.
    number_bytes: Option<usize>,
    signer: Box<dyn Signer>,
}

#[derive(Debug, thiserror::Error)]
pub enum SigningKeyError {
    #[error("expected a private key in PEM: {0}")]
    NoKey(KeyError),
    #[error("expected a private key in PEM for RSA or ECDSA")]
    UnsupportedType,
}

fn encode(bytes: impl AsRef<[u8]>) -> String {
    BASE64_URL_SAFE_NO_PAD.encode(bytes)
}

impl SigningKey {
    /// # Errors
    /// When the text has no key of a supported type.
    pub fn from_pem(text: &str) -> Result<Self, SigningKeyError> {
        let key = private_key::from_pem(text).map_err(SigningKeyError::NoKey)?;
        Self::new(key.as_ref()).ok_or(SigningKeyError::UnsupportedType)
    }

    /// The key comes from the operating system, because clients see the output of the server's own random generator.
    pub(crate) fn generate() -> Option<Self> {
        Self::from_pem(&pem::encode("PRIVATE KEY", &KeyType::P256.generate()?)).ok()
    }

    fn new(key: &dyn rustls::sign::SigningKey) -> Option<Self> {
        let encoded = key.public_key()?;
        let (algorithm, scheme, (public_members, number_bytes)) = match PublicKey::from_der(&encoded).ok()? {
            PublicKey::P256(point) => ("ES256", SignatureScheme::ECDSA_NISTP256_SHA256, curve_members("P-256", &point)),
            PublicKey::P384(point) => ("ES384", SignatureScheme::ECDSA_NISTP384_SHA384, curve_members("P-384", &point)),
            PublicKey::P521(point) => ("ES512", SignatureScheme::ECDSA_NISTP521_SHA512, curve_members("P-521", &point)),
            PublicKey::Rsa { modulus, exponent } => {
                let members = json!({ "kty": "RSA", "n": encode(modulus), "e": encode(exponent) });
                ("RS256", SignatureScheme::RSA_PKCS1_SHA256, (members, None))
            }
            PublicKey::Ed25519(_) | PublicKey::Unsupported => return None,
        };
        Some(Self {
            id: encode(digest(&encoded)),
            algorithm,
            public_members,
            number_bytes,
            signer: key.choose_scheme(&[scheme])?,
        })
    }

    /// The public key as a JSON Web Key (RFC 7517).
    pub fn jwk(&self) -> Value {
        let mut jwk = self.public_members.clone();
        jwk["use"] = "sig".into();
        jwk["kid"] = self.id.clone().into();
        jwk["alg"] = self.algorithm.into();
        jwk
    }

    pub(crate) fn sign(&self, claims: &Value) -> Option<String> {
        let header = json!({ "alg": self.algorithm, "kid": self.id });
        let signed = format!("{}.{}", encode(header.to_string()), encode(claims.to_string()));
        let mut signature = self.signer.sign(signed.as_bytes()).ok()?;
        if let Some(number_bytes) = self.number_bytes {
            signature = der::ecdsa_to_fixed(&signature, number_bytes)?;
        }
        Some(format!("{signed}.{}", encode(signature)))
    }
}

/// The members of the JSON Web Key for a point on a curve, and the length of each coordinate.
fn curve_members(curve: &str, point: &[u8]) -> (Value, Option<usize>) {
    let (x, y) = point[1..].split_at(point.len() / 2);
    (json!({ "kty": "EC", "crv": curve, "x": encode(x), "y": encode(y) }), Some(x.len()))
}
