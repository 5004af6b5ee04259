//! Which key this master signs with, and which keys the cluster trusts (`docs/decisions/012-token-keys.md`).
//!
//! Invariants: a private key never leaves this process. Before a token is handed out, the store has the public key, and says that
//! it is trusted for longer than the token is valid.

use std::sync::Arc;

use jiff::{SignedDuration, Timestamp};
use serde_json::{Value, json};
use trireme_kinds::status::{Reason, Status};
use trireme_schema::json::{Json, time_text};
use trireme_storage::model::{Compare, KeyRange, KeyValue, Operation, RangeRequest, Revision, Transaction};

use super::{
    key_ring::{KeyRecord, ROTATION_INTERVAL, store_key},
    signing_key::SigningKey,
};
use crate::{access::Access, limits::work_pool::run_blocking, objects::store_error::status_of};

/// A key is trusted at least this much longer than its tokens. Twice as much is stored, so that few tokens need a write.
const TRUST_MARGIN: SignedDuration = SignedDuration::from_hours(24);
/// How many expired keys one write removes.
const REMOVAL_LIMIT: usize = 16;

fn with_margin(time: Timestamp) -> Timestamp {
    time.checked_add(TRUST_MARGIN).unwrap_or(time)
}

impl Access {
    /// Call this after a read barrier, or the key may have been revoked.
    pub async fn sign_token(&self, claims: Value) -> Result<String, Status> {
        let expiry = claims["exp"].as_i64().and_then(|second| Timestamp::from_second(second).ok());
        let key = self.publish_signing_key(expiry.unwrap_or(Timestamp::MAX)).await?;
        // RSA takes milliseconds.
        run_blocking(move || key.sign(&claims)).await.ok_or_else(|| Status::internal("failed to sign the token"))
    }

    /// The key to sign with, once the store trusts it beyond `expiry`.
    pub async fn publish_signing_key(&self, expiry: Timestamp) -> Result<Arc<SigningKey>, Status> {
        let now = self.objects.now();
        let file = self.config.service_accounts.signing_key.as_ref();
        loop {
            let key = file.map(|file| file.get()).or_else(|| self.key_ring.generated_key(now));
            let key = key.ok_or_else(|| Status::internal("failed to generate a signing key"))?;
            let new =
                || KeyRecord { value: json!({ "jwk": key.jwk(), "created": time_text(now) }), revision: Revision::default() };
            let mut record = self.key_record(&key.id).await?.unwrap_or_else(new);
            if record.is_trusted(with_margin(expiry)) {
                return Ok(key);
            }
            if !record.is_revoked() {
                record.value.set("trustedUntil", time_text(with_margin(with_margin(expiry))));
                if self.write_key_record(&record).await? {
                    return Ok(key);
                }
            } else if file.is_some() {
                return Err(Status::internal("the key in --service-account-signing-key-file is revoked; replace the file"));
            } else {
                self.key_ring.forget(&key.id);
            }
        }
    }

    /// The record of a key, if this member's own state trusts it.
    pub async fn trusted_key(&self, id: &str, now: Timestamp) -> Result<Option<Arc<KeyRecord>>, Status> {
        if let Some(record) = self.key_ring.recently_trusted(id, now) {
            return Ok(Some(record));
        }
        let record = self.key_record(id).await?.filter(|record| record.is_trusted(now)).map(Arc::new);
        Ok(record.inspect(|record| self.key_ring.remember(id, record.clone(), now)))
    }

    /// The record stays, so that no master publishes the key again.
    pub async fn revoke_key(&self, id: &str) -> Result<KeyRecord, Status> {
        loop {
            let Some(mut record) = self.key_record(id).await? else {
                return Err(Status::new(404, Reason::NotFound, format!("signing key {id:?} not found")));
            };
            record.value.set_default("revoked", time_text(self.objects.now()));
            if self.write_key_record(&record).await? {
                self.key_ring.forget(id);
                return Ok(record);
            }
        }
    }

    pub async fn key_records(&self) -> Result<Vec<KeyRecord>, Status> {
        self.read_key_records(KeyRange::prefix(store_key(""))).await
    }

    async fn key_record(&self, id: &str) -> Result<Option<KeyRecord>, Status> {
        Ok(self.read_key_records(KeyRange::One(store_key(id).into())).await?.pop())
    }

    async fn read_key_records(&self, range: KeyRange) -> Result<Vec<KeyRecord>, Status> {
        let found = self.objects.store().range(RangeRequest::new(range)).await.map_err(|error| status_of(&error))?;
        found.key_values.into_iter().map(parse_record).collect()
    }

    /// False if another writer was faster. Also removes keys that expired long ago, so that a wrong clock does little harm.
    async fn write_key_record(&self, record: &KeyRecord) -> Result<bool, Status> {
        let key = record.store_key();
        let long_ago = self.objects.now() - ROTATION_INTERVAL;
        let mut compares = vec![revision_compare(record)];
        let mut success = vec![Operation::put(key.clone(), record.value.to_string())];
        let is_obsolete = |other: &KeyRecord| !other.is_revoked() && !other.is_trusted(long_ago) && other.store_key() != key;
        for obsolete in self.key_records().await.unwrap_or_default().into_iter().filter(is_obsolete).take(REMOVAL_LIMIT) {
            compares.push(revision_compare(&obsolete));
            success.push(Operation::delete(obsolete.store_key()));
        }
        let transaction = Transaction { compares, success, ..Transaction::default() };
        let result = self.objects.store().transact_exempt_from_limit(transaction).await.map_err(|error| status_of(&error))?;
        // The next read is from this member's own state.
        self.objects.catch_up().await?;
        Ok(result.succeeded)
    }
}

fn damaged_record(stored: &KeyValue) -> Status {
    Status::internal(format!("the record {:?} is damaged; delete it with etcdctl", stored.key))
}

fn parse_record(stored: KeyValue) -> Result<KeyRecord, Status> {
    let record = KeyRecord { value: serde_json::from_slice(&stored.value).unwrap_or_default(), revision: stored.mod_revision };
    if stored.key == record.store_key() { Ok(record) } else { Err(damaged_record(&stored)) }
}

fn revision_compare(record: &KeyRecord) -> Compare {
    Compare::mod_revision(record.store_key(), record.revision)
}
