//! JSON Web Tokens (RFC 7519) with the asymmetric signatures of RFC 7518. Keys never come from a token's own header.

use base64::{Engine, prelude::BASE64_URL_SAFE_NO_PAD};
use ring::signature::{self, RsaPublicKeyComponents, UnparsedPublicKey};
use serde_json::Value;
use trireme_schema::json::Json;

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
}

impl PublicKey {
    /// Reads a JSON Web Key (RFC 7517).
    pub fn from_jwk(jwk: &Value) -> Option<Self> {
        let bytes = |name: &str| decode(jwk[name].as_str()?);
        let number = |name| Some(bytes(name)?.into_iter().skip_while(|byte| *byte == 0).collect());
        let point = || Some([vec![4], bytes("x")?, bytes("y")?].concat());
        match (jwk["kty"].text(), jwk["crv"].text()) {
            ("RSA", _) => Some(Self::Rsa { modulus: number("n")?, exponent: number("e")? }),
            ("EC", "P-256") => point().map(Self::P256),
            ("EC", "P-384") => point().map(Self::P384),
            _ => None,
        }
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
        let object = |part| serde_json::from_slice(&decode(part)?).ok().filter(Value::is_object);
        Some(Self { header: object(header)?, claims: object(claims)?, signed, signature: decode(signature)? })
    }

    /// False if the token's algorithm does not fit the key, and so for `none` and `HS256`.
    pub fn is_signed_by(&self, key: &PublicKey) -> bool {
        let message = self.signed.as_bytes();
        let signature = self.signature.as_slice();
        let ecdsa = |curve, point| UnparsedPublicKey::new(curve, point).verify(message, signature).is_ok();
        match (key, self.header["alg"].text()) {
            // Extensions that a verifier must understand (RFC 7515, 4.1.11).
            _ if self.header.get("crit").is_some() => false,
            (PublicKey::P256(point), "ES256") => ecdsa(&signature::ECDSA_P256_SHA256_FIXED, point),
            (PublicKey::P384(point), "ES384") => ecdsa(&signature::ECDSA_P384_SHA384_FIXED, point),
            (PublicKey::Rsa { modulus, exponent }, algorithm) => rsa_parameters(algorithm)
                .is_some_and(|rsa| RsaPublicKeyComponents { n: modulus, e: exponent }.verify(rsa, message, signature).is_ok()),
            _ => false,
        }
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
    serde_json::from_slice(&decode(token.split('.').nth(1)?)?).ok().map(|claims: Claims| claims.iss)
}

fn rsa_parameters(algorithm: &str) -> Option<&'static signature::RsaParameters> {
    Some(match algorithm {
        "RS256" => &signature::RSA_PKCS1_2048_8192_SHA256,
        "RS384" => &signature::RSA_PKCS1_2048_8192_SHA384,
        "RS512" => &signature::RSA_PKCS1_2048_8192_SHA512,
        "PS256" => &signature::RSA_PSS_2048_8192_SHA256,
        "PS384" => &signature::RSA_PSS_2048_8192_SHA384,
        "PS512" => &signature::RSA_PSS_2048_8192_SHA512,
        _ => return None,
    })
}

pub fn decode(part: &str) -> Option<Vec<u8>> {
    BASE64_URL_SAFE_NO_PAD.decode(part).ok()
}
