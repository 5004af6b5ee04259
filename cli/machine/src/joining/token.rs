//! Join tokens: `<role>.<expiry>.<secret>.<pin>`. The masters know a token by its digest ([`super::token_records`]).
//!
//! In a token of release 0.3.0, the secret is a signature by the CA's key, and the masters have no record of it.

use std::{fmt, str::FromStr};

use anyhow::{Context, Result, anyhow, bail, ensure};
use jiff::Timestamp;
use ring::{
    hmac,
    rand::{SecureRandom, SystemRandom},
};
use sha2::{Digest, Sha256};
use trireme_transport::certificates::{Certificate, Credentials};

use crate::description::Role;

/// 128 bits of the secret, and of the digest of the CA's key.
const DIGITS: usize = 32;
const ROLES: [(Role, &str); 2] = [(Role::Both, "master"), (Role::Node, "node")];

#[derive(Clone, PartialEq, Eq)]
pub struct Token {
    /// `Both` or `Node`.
    pub role: Role,
    pub expires_at: Timestamp,
    secret: String,
    pin: String,
}

impl Token {
    /// A token for masters also admits nodes. `ca` is the certificate of the cluster's CA.
    pub fn generate(ca: &str, role: Role, expires_at: Timestamp) -> Result<Self> {
        let mut secret = [0; DIGITS / 2];
        SystemRandom::new().fill(&mut secret).map_err(|_| anyhow!("cannot get random numbers from the system"))?;
        Ok(Self {
            role: if role.has_master() { Role::Both } else { Role::Node },
            expires_at: Timestamp::from_second(expires_at.as_second())?,
            secret: hexadecimal(&secret),
            pin: Certificate::parse(ca)?.key_digest[..DIGITS].to_owned(),
        })
    }

    /// Of the whole token, so that no part of it can be changed.
    pub fn digest(&self) -> String {
        format!("{:x}", Sha256::digest(self.to_string()))
    }

    /// The start of the digest of the CA's key.
    pub fn pin(&self) -> &str {
        &self.pin
    }

    /// Whether release 0.3.0 has issued this token with the key of `ca`.
    pub fn is_signed_by(&self, ca: &Credentials) -> bool {
        let key = hmac::Key::new(hmac::HMAC_SHA256, ca.key.as_bytes());
        let tag = hmac::sign(&key, format!("trireme join {} {}", self.role.has_master(), self.expires_at.as_second()).as_bytes());
        // The time that it takes to compare digests tells nothing about the signature.
        Sha256::digest(hexadecimal(&tag.as_ref()[..DIGITS / 2])) == Sha256::digest(&self.secret)
    }

    /// Checks what the token says about itself.
    pub fn check_admits(&self, role: Role, now: Timestamp) -> Result<()> {
        ensure!(now < self.expires_at, "the token expired at {}; `trireme token` on a master prints a new one", self.expires_at);
        ensure!(
            self.role.has_master() || !role.is_voter(),
            "the token admits only nodes; `trireme token` prints one for masters"
        );
        Ok(())
    }

    /// The certificate among `ca_bundle`, PEM, that this token is for.
    pub fn pinned(&self, ca_bundle: &str) -> Option<Certificate> {
        Certificate::parse_all(ca_bundle).ok()?.into_iter().find(|ca| ca.key_digest.starts_with(&self.pin))
    }
}

fn hexadecimal(bytes: &[u8]) -> String {
    bytes.iter().map(|byte| format!("{byte:02x}")).collect()
}

impl fmt::Display for Token {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let role = ROLES.iter().find(|(role, _)| *role == self.role).map_or("", |(_, word)| word);
        write!(formatter, "{role}.{:x}.{}.{}", self.expires_at.as_second(), self.secret, self.pin)
    }
}

impl FromStr for Token {
    type Err = anyhow::Error;

    fn from_str(text: &str) -> Result<Self> {
        const DAMAGED: &str = "the token is incomplete or changed; copy the whole line that `trireme token` prints on a master";
        let [role, expiry, secret, pin] = text.trim().split('.').collect::<Vec<_>>()[..] else { bail!(DAMAGED) };
        let (role, _) = *ROLES.iter().find(|(_, word)| *word == role).context(DAMAGED)?;
        let expires_at = i64::from_str_radix(expiry, 16).ok().and_then(|seconds| Timestamp::from_second(seconds).ok());
        ensure!([secret, pin].iter().all(|part| part.len() == DIGITS), DAMAGED);
        Ok(Self { role, expires_at: expires_at.context(DAMAGED)?, secret: secret.to_owned(), pin: pin.to_owned() })
    }
}

#[cfg(test)]
mod tests {
    use trireme_transport::certificates::{CertificateAuthority, KeyDir};

    use super::*;

    fn at(seconds: i64) -> Timestamp {
        Timestamp::from_second(1_800_000_000 + seconds).unwrap()
    }

    fn ca() -> Credentials {
        let dir = tempfile::tempdir().unwrap();
        CertificateAuthority::open(dir.path(), at(0)).unwrap();
        KeyDir::new(dir.path()).read("ca").unwrap()
    }

    #[test]
    fn only_the_pinned_ca_of_a_bundle_is_trusted() {
        let [own, other] = [ca(), ca()];
        let token = Token::generate(&own.certificate, Role::Both, at(60)).unwrap();
        assert!(token.pinned(&other.certificate).is_none());
        assert_eq!(token.pinned(&[&*other.certificate, &own.certificate].concat()).unwrap().to_pem(), own.certificate);
    }
}
