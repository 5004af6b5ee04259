//! JSON values in the store. Reads see this master's state; the caller adds a read barrier where it needs one.

use serde::{Serialize, de::DeserializeOwned};
use trireme_storage::{
    model::{Compare, KeyRange, KeyValue, Operation, RangeRequest, Revision, Transaction},
    store::{Store, StoreError},
};

/// Works in a full store too, so that access can always be revoked.
pub async fn put(store: &dyn Store, key: String, value: &(impl Serialize + Sync)) -> Result<(), StoreError> {
    let transaction = Transaction { success: vec![Operation::put(key, encode(value)?)], ..Transaction::default() };
    store.transact_exempt_from_limit(transaction).await.map(drop)
}

/// Writes or deletes a value that was last changed at `revision`, which is zero for none. False if it has changed since.
pub async fn replace(
    store: &dyn Store,
    key: String,
    revision: Revision,
    value: Option<&(impl Serialize + Sync)>,
) -> Result<bool, StoreError> {
    let compares = vec![Compare::mod_revision(key.clone(), revision)];
    let operation = match value {
        Some(value) => Operation::put(key, encode(value)?),
        None => Operation::delete(key),
    };
    Ok(store
        .transact_exempt_from_limit(Transaction { compares, success: vec![operation], ..Transaction::default() })
        .await?
        .succeeded)
}

fn encode(value: &impl Serialize) -> Result<Vec<u8>, StoreError> {
    serde_json::to_vec(value).map_err(|error| StoreError::Failed(error.to_string()))
}

pub async fn delete(store: &dyn Store, key: String) -> Result<(), StoreError> {
    store.transact(Transaction { success: vec![Operation::delete(key)], ..Transaction::default() }).await.map(drop)
}

pub async fn get<T: DeserializeOwned>(store: &dyn Store, key: String) -> Result<Option<T>, StoreError> {
    store.range(RangeRequest::new(KeyRange::One(key.into()))).await?.key_values.first().map(decode).transpose()
}

/// Each value with the part of its key after `prefix`, sorted by that.
pub async fn list<T: DeserializeOwned>(store: &dyn Store, prefix: &'static str) -> Result<Vec<(String, T)>, StoreError> {
    let found = store.range(RangeRequest::new(KeyRange::prefix(prefix))).await?.key_values;
    found.iter().map(|one| Ok((String::from_utf8_lossy(&one.key[prefix.len()..]).into_owned(), decode(one)?))).collect()
}

pub fn decode<T: DeserializeOwned>(stored: &KeyValue) -> Result<T, StoreError> {
    serde_json::from_slice(&stored.value)
        .map_err(|error| StoreError::Failed(format!("{}: {error}", String::from_utf8_lossy(&stored.key))))
}
