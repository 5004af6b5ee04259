//! The join tokens that are valid, in the store. Only digests are stored, so neither a snapshot nor a list reveals a token.

use jiff::Timestamp;
use serde::{Deserialize, Serialize};
use trireme_storage::store::{Store, StoreError};
use trireme_transport::certificates::{Certificate, Credentials};

use super::{stored, token::Token};
use crate::description::Role;

const PREFIX: &str = "/registry/jointokens/";
/// Exists once the signed tokens of release 0.3.0 are revoked. They have no records, so they can only be revoked together.
const SIGNED_REVOKED_KEY: &str = "/registry/jointokens-signed-revoked";
/// How much of the digest users see as the token's id.
const ID_DIGITS: usize = 12;

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct TokenRecord {
    pub digest: String,
    pub role: Role,
    pub created_at: Timestamp,
    pub expires_at: Timestamp,
    /// See [`Token::pin`]. A token ends with its CA.
    pin: String,
}

impl TokenRecord {
    pub fn for_token(token: &Token, now: Timestamp) -> Self {
        Self {
            digest: token.digest(),
            role: token.role,
            created_at: now,
            expires_at: token.expires_at,
            pin: token.pin().to_owned(),
        }
    }

    pub fn id(&self) -> &str {
        self.digest.get(..ID_DIGITS).unwrap_or(&self.digest)
    }

    fn is_valid(&self, ca: &Credentials, now: Timestamp) -> bool {
        now < self.expires_at && Certificate::parse(&ca.certificate).is_ok_and(|it| it.key_digest.starts_with(&self.pin))
    }
}

fn key(digest: &str) -> String {
    format!("{PREFIX}{digest}")
}

/// Also deletes the records of tokens that have expired.
pub async fn add(store: &dyn Store, record: &TokenRecord) -> Result<(), StoreError> {
    store.read_barrier().await?;
    for (_, old) in stored::list::<TokenRecord>(store, PREFIX).await? {
        if old.expires_at <= record.created_at {
            revoke(store, &old.digest).await?;
        }
    }
    stored::put(store, key(&record.digest), record).await
}

/// The oldest first.
pub async fn valid(store: &dyn Store, ca: &Credentials, now: Timestamp) -> Result<Vec<TokenRecord>, StoreError> {
    store.read_barrier().await?;
    let records = stored::list::<TokenRecord>(store, PREFIX).await?.into_iter().map(|(_, record)| record);
    let mut valid: Vec<TokenRecord> = records.filter(|record| record.is_valid(ca, now)).collect();
    valid.sort_by_key(|record| record.created_at);
    Ok(valid)
}

pub async fn revoke(store: &dyn Store, digest: &str) -> Result<(), StoreError> {
    stored::delete(store, key(digest)).await
}

pub async fn revoke_signed(store: &dyn Store) -> Result<(), StoreError> {
    stored::put(store, SIGNED_REVOKED_KEY.to_owned(), &true).await
}

/// Whether this cluster has issued the token, and has not revoked it.
pub async fn accepts(store: &dyn Store, token: &Token, ca: &Credentials, now: Timestamp) -> Result<bool, StoreError> {
    store.read_barrier().await?;
    if token.is_signed_by(ca) {
        return Ok(stored::get::<bool>(store, SIGNED_REVOKED_KEY.to_owned()).await?.is_none());
    }
    let record = stored::get::<TokenRecord>(store, key(&token.digest())).await?;
    Ok(record.is_some_and(|record| record.is_valid(ca, now)))
}

#[cfg(test)]
mod tests {
    use ring::hmac;
    use trireme_storage::local::LocalStore;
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

    async fn issue(store: &dyn Store, ca: &Credentials, now: i64) -> Token {
        let token = Token::generate(&ca.certificate, Role::Node, at(now + 60)).unwrap();
        add(store, &TokenRecord::for_token(&token, at(now))).await.unwrap();
        token
    }

    #[tokio::test]
    async fn a_token_admits_its_role_to_its_cluster_until_it_expires_or_is_revoked() {
        let store = LocalStore::in_memory().unwrap();
        let [own, rotated] = [ca(), ca()];
        let [token, other] = [issue(&store, &own, 0).await, issue(&store, &own, 0).await];
        let text = token.to_string();
        let is_accepted = async |text: &str, ca, now| accepts(&store, &text.parse().unwrap(), ca, at(now)).await.unwrap();

        assert!(is_accepted(&format!(" {text}\r\n"), &own, 59).await);
        let later = text.replacen(&format!("{:x}", at(60).as_second()), &format!("{:x}", at(600).as_second()), 1);
        for (text, ca, now) in
            [(&*text, &own, 60), (&text, &rotated, 0), (&text.replace("node.", "master."), &own, 0), (&later, &own, 0)]
        {
            assert!(!is_accepted(text, ca, now).await, "{text} at {now}");
        }
        assert!(token.check_admits(Role::Node, at(60)).unwrap_err().to_string().contains("expired"));
        assert!(token.check_admits(Role::Both, at(0)).unwrap_err().to_string().contains("only nodes"));
        assert!(text[..text.len() - 1].parse::<Token>().err().unwrap().to_string().contains("incomplete"));

        revoke(&store, &token.digest()).await.unwrap();
        assert!(!is_accepted(&text, &own, 0).await);
        assert_eq!(valid(&store, &own, at(0)).await.unwrap(), [TokenRecord::for_token(&other, at(0))]);
        issue(&store, &own, 60).await;
        assert_eq!(stored::list::<TokenRecord>(&store, PREFIX).await.unwrap().len(), 1, "the expired record is gone");
    }

    #[tokio::test]
    async fn a_signed_token_of_the_last_release_works_until_such_tokens_are_revoked() {
        let store = LocalStore::in_memory().unwrap();
        let own = ca();
        let expiry = at(60).as_second();
        let tag =
            hmac::sign(&hmac::Key::new(hmac::HMAC_SHA256, own.key.as_bytes()), format!("trireme join false {expiry}").as_bytes());
        let signature: String = tag.as_ref()[..16].iter().map(|byte| format!("{byte:02x}")).collect();
        let token: Token = format!("node.{expiry:x}.{signature}.{}", "0".repeat(32)).parse().unwrap();
        assert!(accepts(&store, &token, &own, at(0)).await.unwrap());
        assert!(!accepts(&store, &token, &ca(), at(0)).await.unwrap());
        revoke_signed(&store).await.unwrap();
        assert!(!accepts(&store, &token, &own, at(0)).await.unwrap());
    }
}
