//! Logins to the console: one-time links, and the sessions that they give to the holder of a client certificate.
//!
//! A link hands over a token: the token that requested the link, or a new session's token. Both are records in the store, so
//! every master knows them, and a link works once in the whole cluster.
//!
//! - **Invariant**: the store has only hashes of secrets, and tokens that are encrypted with them. A snapshot logs nobody in.
//! - **Invariant**: a link gives no more than its creator has, and for no longer: a session ends with its certificate at the
//!   latest, and as soon as the master stops trusting any CA that it trusted when the session began.

use std::sync::Arc;

use async_trait::async_trait;
use base64::{Engine, prelude::BASE64_URL_SAFE_NO_PAD};
use jiff::{SignedDuration, Timestamp};
use ring::{
    aead::{Aad, CHACHA20_POLY1305, LessSafeKey, NONCE_LEN, Nonce, UnboundKey},
    rand::{SystemRandom, generate},
};
use serde::Serialize;
use trireme_kinds::status::{Reason, Status};
use trireme_storage::model::{Compare, KeyRange, KeyValue, Operation, RangeContent, RangeRequest, Transaction};
use trireme_transport::identity::MASTERS;

use super::{
    authenticator::{Authenticated, Token, TokenAuthenticator, TokenError},
    session_record::{SESSION_LIFETIME, SessionRecord},
};
use crate::{
    access::Access,
    caller::user::UserInfo,
    expiring_cache::digest,
    objects::{keys::ROOT, store_error::status_of},
};

const LINK_LIFETIME: SignedDuration = SignedDuration::from_mins(5);
/// A user's further links and sessions replace those that end first.
const USER_RECORDS_LIMIT: usize = 64;
/// With this many, only `system:masters` gets another link.
const RECORDS_LIMIT: usize = 2000;
const SESSION: &str = "trireme-session";
const LINK: &str = "trireme-link";

/// How the creator of a link has proved who it is.
pub enum Proof {
    Token(String),
    Certificate { expires_at: Timestamp },
}

/// A session as administrators see it.
#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
pub struct SessionInfo {
    id: String,
    user: String,
    groups: Vec<String>,
    expires_at: String,
}

/// Which logins to end.
pub enum Revocation<'a> {
    Session {
        id: &'a str,
    },
    /// The sessions and the unused links of one user.
    User {
        name: &'a str,
    },
    All,
}

/// The code of a link, or the token of a session: `KIND.END.OWNER.SECRET`.
struct Ticket {
    text: String,
    expires_at: Timestamp,
    owner: String,
}

impl Ticket {
    fn new(kind: &str, user: &UserInfo, expires_at: Timestamp) -> Result<Self, Status> {
        let secret: [u8; 32] =
            generate(&SystemRandom::new()).map_err(|_| Status::internal("failed to get random numbers"))?.expose();
        let owner = owner_of(&user.name);
        let text = format!("{kind}.{}.{owner}.{}", expires_at.as_second(), BASE64_URL_SAFE_NO_PAD.encode(secret));
        Ok(Self { text, expires_at, owner })
    }

    fn parse(kind: &str, text: &str) -> Option<Self> {
        let mut parts = text.strip_prefix(kind)?.strip_prefix('.')?.split('.');
        let expires_at = Timestamp::from_second(parts.next()?.parse().ok()?).ok()?;
        Some(Self { text: text.to_owned(), expires_at, owner: parts.next()?.to_owned() })
    }

    /// Keys are in the order in which their records end.
    fn key(&self) -> String {
        let hash = BASE64_URL_SAFE_NO_PAD.encode(digest(self.text.as_bytes()));
        format!("{}.{}.{hash}", first_key_at(self.expires_at), self.owner)
    }

    /// It encrypts one text, so the nonce can be fixed.
    fn cipher(&self) -> Option<(LessSafeKey, Nonce)> {
        let key = UnboundKey::new(&CHACHA20_POLY1305, &digest(format!("key of {}", self.text).as_bytes())).ok()?;
        Some((LessSafeKey::new(key), Nonce::assume_unique_for_key([0; NONCE_LEN])))
    }

    fn seal(&self, token: String) -> Option<Vec<u8>> {
        let (key, nonce) = self.cipher()?;
        let mut sealed = token.into_bytes();
        key.seal_in_place_append_tag(nonce, Aad::empty(), &mut sealed).ok()?;
        Some(sealed)
    }

    fn open(&self, mut sealed: Vec<u8>) -> Option<String> {
        let (key, nonce) = self.cipher()?;
        String::from_utf8(key.open_in_place(nonce, Aad::empty(), &mut sealed).ok()?.to_vec()).ok()
    }
}

fn owner_of(user: &str) -> String {
    BASE64_URL_SAFE_NO_PAD.encode(&digest(user.as_bytes())[..9])
}

fn has_owner(key: &[u8], owner: &str) -> bool {
    key.split(|byte| *byte == b'.').nth(1) == Some(owner.as_bytes())
}

/// The id says nothing about the session's token.
fn session_id(key: &[u8]) -> String {
    digest(key)[..6].iter().map(|byte| format!("{byte:02x}")).collect()
}

fn end_of(key: &[u8]) -> Option<Timestamp> {
    let name = std::str::from_utf8(key).ok()?.rsplit('/').next()?;
    Timestamp::from_second(name.split('.').next()?.parse().ok()?).ok()
}

fn first_key_at(time: Timestamp) -> String {
    format!("{ROOT}consolelogins/{:012}", time.as_second())
}

fn keys_between(start: Timestamp, end: Timestamp) -> KeyRange {
    KeyRange::Span { start: first_key_at(start).into(), end: first_key_at(end).into() }
}

impl Access {
    /// Returns the code of a new link.
    ///
    /// # Errors
    /// 429 when the cluster has too many logins, 503 without a quorum.
    pub async fn create_link(&self, user: &UserInfo, proof: Proof) -> Result<String, Status> {
        let now = self.objects.now();
        let link = Ticket::new(LINK, user, now + LINK_LIFETIME)?;
        let mut success = self.make_room(user, &link.owner, now).await?;
        let token = match proof {
            Proof::Token(token) => token,
            Proof::Certificate { expires_at } => {
                let session = Ticket::new(SESSION, user, expires_at.min(now + SESSION_LIFETIME))?;
                success.push(Operation::put(session.key(), SessionRecord::encode(user, &self.trusted_cas)));
                session.text
            }
        };
        success.push(Operation::put(link.key(), link.seal(token).ok_or_else(|| Status::internal("failed to encrypt a token"))?));
        self.change_logins(Transaction { success, ..Transaction::default() }).await?;
        Ok(link.text)
    }

    /// Deletes the records that have ended, and as many of the user's records as are needed to make room for two more.
    async fn make_room(&self, user: &UserInfo, owner: &str, now: Timestamp) -> Result<Vec<Operation>, Status> {
        let request = RangeRequest { content: RangeContent::KeysOnly, ..RangeRequest::new(keys_between(now, Timestamp::MAX)) };
        let records = self.objects.store().range(request).await.map_err(|error| status_of(&error))?.key_values;
        if records.len() >= RECORDS_LIMIT && !user.is_in(MASTERS) {
            let message = format!("the console has {RECORDS_LIMIT} links and sessions; log in with a token, or try again later");
            return Err(Status::too_many_requests(message, 60));
        }
        let own = records.into_iter().map(|record| record.key).filter(|key| has_owner(key, owner));
        let mut deletions: Vec<Operation> = own.rev().skip(USER_RECORDS_LIMIT - 2).map(Operation::delete).collect();
        deletions.push(Operation::Delete { range: keys_between(Timestamp::UNIX_EPOCH, now), return_previous: false });
        Ok(deletions)
    }

    /// Returns the token of a link, and deletes the link.
    ///
    /// # Errors
    /// 401 for a link that is unknown, used or expired.
    pub async fn use_link(&self, code: &str) -> Result<String, Status> {
        let refusal =
            || Status::new(401, Reason::Unauthorized, "this link was already used or has expired; run `trireme console` again");
        let link = Ticket::parse(LINK, code).ok_or_else(refusal)?;
        let record = self.find_login(&link).await?.ok_or_else(refusal)?;
        let compares = vec![Compare::mod_revision(link.key(), record.mod_revision)];
        let deletion = Transaction { compares, success: vec![Operation::delete(link.key())], ..Transaction::default() };
        let is_first = self.change_logins(deletion).await?;
        if !is_first {
            return Err(refusal());
        }
        link.open(record.value.into()).ok_or_else(refusal)
    }

    /// A token of another kind stays valid.
    pub async fn end_session(&self, token: &str) -> Result<(), Status> {
        if let Some(session) = Ticket::parse(SESSION, token) {
            self.change_logins(Transaction { success: vec![Operation::delete(session.key())], ..Transaction::default() }).await?;
        }
        Ok(())
    }

    /// The valid sessions of the whole cluster, in the order in which they end.
    ///
    /// # Errors
    /// 503 without a quorum.
    pub async fn list_sessions(&self) -> Result<Vec<SessionInfo>, Status> {
        let describe = |record: &KeyValue| {
            let UserInfo { name, groups, .. } = self.user_of_session(record)?;
            Some(SessionInfo { id: session_id(&record.key), user: name, groups, expires_at: end_of(&record.key)?.to_string() })
        };
        Ok(self.current_logins().await?.iter().filter_map(describe).collect())
    }

    /// Returns how many valid sessions have ended.
    ///
    /// # Errors
    /// 503 without a quorum.
    pub async fn revoke_logins(&self, revocation: Revocation<'_>) -> Result<usize, Status> {
        let mut records = self.current_logins().await?;
        match revocation {
            Revocation::Session { id } => records.retain(|record| session_id(&record.key) == id),
            Revocation::User { name } => records.retain(|record| has_owner(&record.key, &owner_of(name))),
            Revocation::All => {}
        }
        let success = match revocation {
            Revocation::All => {
                vec![Operation::Delete { range: keys_between(Timestamp::UNIX_EPOCH, Timestamp::MAX), return_previous: false }]
            }
            _ => records.iter().map(|record| Operation::delete(record.key.clone())).collect(),
        };
        self.change_logins(Transaction { success, ..Transaction::default() }).await?;
        Ok(records.iter().filter_map(|record| self.user_of_session(record)).count())
    }

    async fn current_logins(&self) -> Result<Vec<KeyValue>, Status> {
        self.objects.catch_up().await?;
        let request = RangeRequest::new(keys_between(self.objects.now(), Timestamp::MAX));
        Ok(self.objects.store().range(request).await.map_err(|error| status_of(&error))?.key_values)
    }

    /// `None` for the record of a link, and for a session that a replaced CA has ended.
    fn user_of_session(&self, record: &KeyValue) -> Option<UserInfo> {
        SessionRecord::decode(&record.value)?.into_user(end_of(&record.key)?, &self.trusted_cas)
    }

    /// A record that this master has needs no quorum, so the console can still show that the quorum is lost.
    async fn find_login(&self, ticket: &Ticket) -> Result<Option<KeyValue>, Status> {
        if ticket.expires_at <= self.objects.now() {
            return Ok(None);
        }
        let read = || async {
            let found = self.objects.store().range(RangeRequest::new(KeyRange::One(ticket.key().into()))).await;
            found.map(|mut found| found.key_values.pop()).map_err(|error| status_of(&error))
        };
        if let Some(record) = read().await? {
            return Ok(Some(record));
        }
        self.objects.catch_up().await?;
        read().await
    }

    async fn change_logins(&self, transaction: Transaction) -> Result<bool, Status> {
        Ok(self.objects.store().transact_exempt_from_limit(transaction).await.map_err(|error| status_of(&error))?.succeeded)
    }
}

pub struct Sessions;

#[async_trait]
impl TokenAuthenticator for Sessions {
    fn recall(&self, _access: &Access, _token: &Token<'_>) -> Option<Authenticated> {
        None
    }

    async fn authenticate(&self, access: &Access, token: &Token<'_>) -> Result<Option<Authenticated>, TokenError> {
        if !access.config.has_console {
            return Ok(None);
        }
        let Some(session) = Ticket::parse(SESSION, token.text) else { return Ok(None) };
        let record = access.find_login(&session).await.map_err(|_| TokenError::Busy)?;
        let user = record.and_then(|record| access.user_of_session(&record));
        let user = user.ok_or_else(|| TokenError::Invalid("the session has ended".to_owned()))?;
        Ok(Some(Authenticated { user: Arc::new(user), audiences: None }))
    }
}
