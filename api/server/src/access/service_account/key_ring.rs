//! What a master keeps in memory about signing keys: its own private key, and the public keys in use. No I/O.

use std::{collections::HashMap, sync::Arc};

use jiff::{SignedDuration, Timestamp};
use parking_lot::Mutex;
use serde_json::{Value, json};
use trireme_schema::json::{Json, time_text};
use trireme_storage::model::Revision;

use super::signing_key::SigningKey;
use crate::objects::keys;

pub const ROTATION_INTERVAL: SignedDuration = SignedDuration::from_hours(90 * 24);

#[derive(Default)]
pub struct KeyRing {
    /// The key that this master has made, and when.
    generated: Mutex<Option<(Arc<SigningKey>, Timestamp)>>,
    /// A second, and the keys that the store trusted in it, by their ids. So a revocation takes a second at most.
    recently_trusted: Mutex<(i64, HashMap<String, Arc<KeyRecord>>)>,
}

impl KeyRing {
    pub fn recently_trusted(&self, id: &str, now: Timestamp) -> Option<Arc<KeyRecord>> {
        let (second, records) = &*self.recently_trusted.lock();
        if *second == now.as_second() { records.get(id).cloned() } else { None }
    }

    pub fn remember(&self, id: &str, record: Arc<KeyRecord>, now: Timestamp) {
        let (second, records) = &mut *self.recently_trusted.lock();
        if std::mem::replace(second, now.as_second()) != *second {
            records.clear();
        }
        records.insert(id.to_owned(), record);
    }

    /// Drops a revoked key.
    pub fn forget(&self, id: &str) {
        self.generated.lock().take_if(|(generated, _)| generated.id == id);
        self.recently_trusted.lock().1.remove(id);
    }

    pub fn generated_key(&self, now: Timestamp) -> Option<Arc<SigningKey>> {
        let mut generated = self.generated.lock();
        match &*generated {
            Some((key, created)) if now.duration_since(*created) < ROTATION_INTERVAL => Some(key.clone()),
            _ => Some(generated.insert((Arc::new(SigningKey::generate()?), now)).0.clone()),
        }
    }
}

/// What the store has about a key: `jwk`, the times `created`, `trustedUntil` and `revoked`, and the flag `imported`.
pub struct KeyRecord {
    pub value: Value,
    pub revision: Revision,
}

impl KeyRecord {
    /// A key of the cluster that this one replaces. Nobody knows when its last token expires.
    pub fn imported(jwk: Value, now: Timestamp) -> Self {
        let value = json!({ "jwk": jwk, "created": time_text(now), "trustedUntil": time_text(Timestamp::MAX), "imported": true });
        Self { value, revision: Revision::default() }
    }

    pub fn is_imported(&self) -> bool {
        self.value["imported"].flag()
    }

    pub fn is_trusted(&self, time: Timestamp) -> bool {
        !self.is_revoked() && self.value["trustedUntil"].time().is_some_and(|end| time.as_second() <= end.as_second())
    }

    pub fn is_revoked(&self) -> bool {
        self.value.has("revoked")
    }

    pub fn store_key(&self) -> String {
        store_key(self.value.at("jwk.kid").text())
    }
}

pub fn store_key(id: &str) -> String {
    format!("{}serviceaccountkeys/{id}", keys::ROOT)
}
