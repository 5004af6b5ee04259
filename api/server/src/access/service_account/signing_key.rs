//! A private key that signs JSON Web Tokens.

use base64::{Engine, prelude::BASE64_URL_SAFE_NO_PAD};
use ring::{
    rand::SystemRandom,
    signature::{ECDSA_P256_SHA256_FIXED_SIGNING, EcdsaKeyPair, KeyPair, RSA_PKCS1_SHA256, RsaKeyPair, RsaPublicKeyComponents},
};
use rustls::pki_types::{PrivateKeyDer, pem::PemObject};
use serde_json::{Value, json};

use crate::expiring_cache::digest;

pub struct SigningKey {
    /// The hash of the public key, as Kubernetes makes it.
    pub(crate) id: String,
    pair: Pair,
}

enum Pair {
    P256(EcdsaKeyPair),
    Rsa(RsaKeyPair),
}

fn encode(bytes: impl AsRef<[u8]>) -> String {
    BASE64_URL_SAFE_NO_PAD.encode(bytes)
}

impl SigningKey {
    /// # Errors
    /// When the text has no key of a supported type.
    pub fn from_pem(text: &str) -> Result<Self, String> {
        PrivateKeyDer::from_pem_slice(text.as_bytes()).ok().and_then(|der| Self::from_der(&der)).ok_or_else(|| {
            "expected a private key in PEM: RSA with 2048 to 4096 bits, or P-256 as PKCS #8 (`openssl pkey -in FILE` converts it)".into()
        })
    }

    /// The key comes from the operating system, because clients see the output of the server's own random generator.
    pub(crate) fn generate() -> Option<Self> {
        let der = EcdsaKeyPair::generate_pkcs8(&ECDSA_P256_SHA256_FIXED_SIGNING, &SystemRandom::new()).ok()?;
        Self::from_der(&PrivateKeyDer::Pkcs8(der.as_ref().into()))
    }

    fn from_der(der: &PrivateKeyDer<'_>) -> Option<Self> {
        let bytes = der.secret_der();
        let pair = match EcdsaKeyPair::from_pkcs8(&ECDSA_P256_SHA256_FIXED_SIGNING, bytes, &SystemRandom::new()) {
            Ok(pair) => Pair::P256(pair),
            Err(_) => Pair::Rsa(RsaKeyPair::from_pkcs8(bytes).or_else(|_| RsaKeyPair::from_der(bytes)).ok()?),
        };
        let id = encode(digest(&rustls::crypto::ring::sign::any_supported_type(der).ok()?.public_key()?));
        Some(Self { id, pair })
    }

    fn algorithm(&self) -> &'static str {
        match self.pair {
            Pair::P256(_) => "ES256",
            Pair::Rsa(_) => "RS256",
        }
    }

    /// The public key as a JSON Web Key (RFC 7517).
    pub(crate) fn jwk(&self) -> Value {
        let id = &self.id;
        let algorithm = self.algorithm();
        match &self.pair {
            Pair::P256(pair) => {
                let (x, y) = pair.public_key().as_ref()[1..].split_at(32);
                json!({ "use": "sig", "kid": id, "alg": algorithm, "kty": "EC", "crv": "P-256", "x": encode(x), "y": encode(y) })
            }
            Pair::Rsa(pair) => {
                let public = RsaPublicKeyComponents::<Vec<u8>>::from(pair.public());
                json!({ "use": "sig", "kid": id, "alg": algorithm, "kty": "RSA", "n": encode(public.n), "e": encode(public.e) })
            }
        }
    }

    pub(crate) fn sign(&self, claims: &Value) -> Option<String> {
        let header = json!({ "alg": self.algorithm(), "kid": self.id });
        let signed = format!("{}.{}", encode(header.to_string()), encode(claims.to_string()));
        let signature = match &self.pair {
            Pair::P256(pair) => encode(pair.sign(&SystemRandom::new(), signed.as_bytes()).ok()?),
            Pair::Rsa(pair) => {
                let mut signature = vec![0; pair.public().modulus_len()];
                pair.sign(&RSA_PKCS1_SHA256, &SystemRandom::new(), signed.as_bytes(), &mut signature).ok()?;
                encode(signature)
            }
        };
        Some(format!("{signed}.{signature}"))
    }
}
