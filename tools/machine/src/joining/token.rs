//! Join tokens: `<role>.<expiry>.<signature>.<pin>`. They are signed with the authority's key and stored nowhere. So every master can
//! check one, and no right to read or write Secrets leads to that key.

use std::{fmt, str::FromStr};

use anyhow::{Context, Result, bail, ensure};
use jiff::Timestamp;
use ring::hmac;
use sha2::{Digest, Sha256};
use trireme_transport::certificates::{Certificate, Credentials};

use crate::description::Role;

/// 128 bits of the signature, and of the digest of the authority's key.
const DIGITS: usize = 32;
const ROLES: [(Role, &str); 2] = [(Role::Both, "master"), (Role::Node, "node")];

#[derive(Clone, PartialEq, Eq)]
pub struct Token {
    /// `Both` or `Node`.
    pub role: Role,
    pub expires_at: Timestamp,
    signature: String,
    pin: String,
}

impl Token {
    /// A token for masters also admits nodes.
    pub fn issue(authority: &Credentials, role: Role, expires_at: Timestamp) -> Result<Self> {
        let role = if role.has_master() { Role::Both } else { Role::Node };
        let expires_at = Timestamp::from_second(expires_at.as_second())?;
        let pin = Certificate::parse(&authority.certificate)?.key_digest[..DIGITS].to_owned();
        let key = hmac::Key::new(hmac::HMAC_SHA256, authority.key.as_bytes());
        let tag = hmac::sign(&key, format!("trireme join {} {}", role.has_master(), expires_at.as_second()).as_bytes());
        let signature = tag.as_ref()[..DIGITS / 2].iter().map(|byte| format!("{byte:02x}")).collect();
        Ok(Self { role, expires_at, signature, pin })
    }

    pub fn verify(&self, authority: &Credentials, role: Role, now: Timestamp) -> Result<()> {
        let expected = Self::issue(authority, self.role, self.expires_at)?;
        // The time that it takes to compare digests tells nothing about the signature.
        let is_signed = Sha256::digest(&expected.signature) == Sha256::digest(&self.signature);
        ensure!(is_signed, "the token is wrong; `trireme token` on a master prints a new one");
        ensure!(now < self.expires_at, "the token expired at {}; `trireme token` on a master prints a new one", self.expires_at);
        ensure!(
            self.role.has_master() || !role.has_master(),
            "the token admits only nodes; `trireme token` prints one for masters"
        );
        Ok(())
    }

    /// The certificate among `authorities`, PEM, that this token is for.
    pub fn pinned(&self, authorities: &str) -> Option<Certificate> {
        Certificate::parse_all(authorities).ok()?.into_iter().find(|authority| authority.key_digest.starts_with(&self.pin))
    }
}

impl fmt::Display for Token {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let role = ROLES.iter().find(|(role, _)| *role == self.role).map_or("", |(_, word)| word);
        write!(formatter, "{role}.{:x}.{}.{}", self.expires_at.as_second(), self.signature, self.pin)
    }
}

impl FromStr for Token {
    type Err = anyhow::Error;

    fn from_str(text: &str) -> Result<Self> {
        const DAMAGED: &str = "the token is incomplete or changed; copy the whole line that `trireme token` prints on a master";
        let [role, expiry, signature, pin] = text.trim().split('.').collect::<Vec<_>>()[..] else { bail!(DAMAGED) };
        let (role, _) = *ROLES.iter().find(|(_, word)| *word == role).context(DAMAGED)?;
        let expires_at = i64::from_str_radix(expiry, 16).ok().and_then(|seconds| Timestamp::from_second(seconds).ok());
        ensure!([signature, pin].iter().all(|part| part.len() == DIGITS), DAMAGED);
        Ok(Self { role, expires_at: expires_at.context(DAMAGED)?, signature: signature.to_owned(), pin: pin.to_owned() })
    }
}

#[cfg(test)]
mod tests {
    use trireme_transport::certificates::{Authority, KeyFolder};

    use super::*;

    fn at(seconds: i64) -> Timestamp {
        Timestamp::from_second(1_800_000_000 + seconds).unwrap()
    }

    fn authority() -> Credentials {
        let folder = tempfile::tempdir().unwrap();
        Authority::open(folder.path(), at(0)).unwrap();
        KeyFolder::new(folder.path()).read("ca").unwrap()
    }

    #[test]
    fn a_token_admits_its_role_to_its_cluster_until_it_expires() {
        let [own, other] = [authority(), authority()];
        let text = Token::issue(&own, Role::Node, at(60)).unwrap().to_string();
        let verify = |text: &str, authority, role, now| {
            text.parse::<Token>().and_then(|token| token.verify(authority, role, at(now))).map_err(|error| error.to_string())
        };
        assert_eq!(verify(&format!(" {text}\r\n"), &own, Role::Node, 59), Ok(()));
        let later = text.replacen(&format!("{:x}", at(60).as_second()), &format!("{:x}", at(600).as_second()), 1);
        for (text, authority, role, now, expected) in [
            (&*text, &own, Role::Node, 60, "expired"),
            (&text, &own, Role::Both, 0, "only nodes"),
            (&text, &other, Role::Node, 0, "is wrong"),
            (&text.replace("node.", "master."), &own, Role::Both, 0, "is wrong"),
            (&later, &own, Role::Node, 0, "is wrong"),
            (&text[..text.len() - 1], &own, Role::Node, 0, "incomplete"),
        ] {
            assert!(verify(text, authority, role, now).unwrap_err().contains(expected), "{expected}");
        }
    }

    #[test]
    fn only_the_pinned_authority_of_a_bundle_is_trusted() {
        let [own, other] = [authority(), authority()];
        let token = Token::issue(&own, Role::Both, at(60)).unwrap();
        assert!(token.pinned(&other.certificate).is_none());
        assert_eq!(token.pinned(&[&*other.certificate, &own.certificate].concat()).unwrap().to_pem(), own.certificate);
    }
}
