//! JSON Web Tokens (RFC 7519) with the asymmetric signatures of RFC 7518. Keys never come from a token's own header.

use base64::{Engine, prelude::BASE64_URL_SAFE_NO_PAD};
use serde_json::Value;
use trireme_schema::{json::Json, parse::parse_json};
use trireme_x509::{Hash, PublicKey, Scheme};

/// Reads a JSON Web Key (RFC 7517).
pub fn read_key(jwk: &Value) -> Option<PublicKey> {
    let bytes = |name: &str| decode(jwk[name].as_str()?);
    let point = || Some([vec![4], bytes("x")?, bytes("y")?].concat());
    match (jwk["kty"].text(), jwk["crv"].text()) {
        ("RSA", _) => Some(PublicKey::rsa(&bytes("n")?, &bytes("e")?)),
        ("EC", "P-256") => point().map(PublicKey::P256),
        ("EC", "P-384") => point().map(PublicKey::P384),
        ("EC", "P-521") => point().map(PublicKey::P521),
        _ => None,
    }
}

/// A token whose signature has not been checked yet.
pub struct Jwt<'a> {
    pub header: Value,
    pub claims: Value,
    signed: &'a str,
    signature: Vec<u8>,
}

impl<'a> Jwt<'a> {
    pub fn parse(token: &'a str) -> Option<Self> {
        let (signed, signature) = token.rsplit_once('.')?;
        let (header, claims) = signed.split_once('.')?;
        Some(Self { header: decode_object(header)?, claims: decode_object(claims)?, signed, signature: decode(signature)? })
    }

    /// False if the token's algorithm does not fit the key, and so for `none` and `HS256`.
    pub fn is_signed_by(&self, key: &PublicKey) -> bool {
        // Extensions that a verifier must understand (RFC 7515, 4.1.11).
        if self.header.get("crit").is_some() {
            return false;
        }
        let scheme = match (self.header["alg"].text(), key) {
            ("ES256", PublicKey::P256(_)) => Scheme::EcdsaFixed(Hash::Sha256),
            ("ES384", PublicKey::P384(_)) => Scheme::EcdsaFixed(Hash::Sha384),
            ("ES512", PublicKey::P521(_)) => Scheme::EcdsaFixed(Hash::Sha512),
            ("RS256", _) => Scheme::RsaPkcs1(Hash::Sha256),
            ("RS384", _) => Scheme::RsaPkcs1(Hash::Sha384),
            ("RS512", _) => Scheme::RsaPkcs1(Hash::Sha512),
            ("PS256", _) => Scheme::RsaPssWithAnySalt(Hash::Sha256),
            ("PS384", _) => Scheme::RsaPssWithAnySalt(Hash::Sha384),
            ("PS512", _) => Scheme::RsaPssWithAnySalt(Hash::Sha512),
            _ => return false,
        };
        key.verifies(scheme, self.signed.as_bytes(), &self.signature)
    }

    /// The claim `aud`, which is a string or a list.
    pub fn audiences(&self) -> impl Iterator<Item = &str> {
        self.claims["aud"].as_str().into_iter().chain(self.claims["aud"].items().iter().filter_map(Value::as_str))
    }
}

/// The claim `iss`. This skips all other claims, so it is cheap for any token.
pub fn unverified_issuer(token: &str) -> Option<String> {
    #[derive(serde::Deserialize)]
    struct Claims {
        iss: String,
    }
    serde_json::from_slice(&trireme_text::unicode::repair(&decode(token.split('.').nth(1)?)?))
        .ok()
        .map(|claims: Claims| claims.iss)
}

pub fn decode(part: &str) -> Option<Vec<u8>> {
    BASE64_URL_SAFE_NO_PAD.decode(part).ok()
}

fn decode_object(part: &str) -> Option<Value> {
    Some(parse_json(&decode(part)?).ok()?.value).filter(Value::is_object)
}
