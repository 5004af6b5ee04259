//! The keys and values that this server keeps in the store, for programs that fill or read a store while no server runs.

use bytes::Bytes;
use jiff::Timestamp;
use serde_json::Value;
use trireme_kinds::{names::BuiltIn, registry::Resource, status::Status};

pub use crate::objects::{
    encryption::object_segment,
    keys::{ROOT, split as split_key},
};
use crate::{
    access::service_account::key_ring::KeyRecord,
    admission::service::allocation_keys,
    objects::{form, keys, metadata},
    write::OBJECT_LIMIT_BYTES,
};

/// A key and its value, before encryption.
pub type Entry = (String, Bytes);

/// The entries for a decoded object: its own, and one for each of the addresses and ports that it has allocated.
///
/// # Errors
/// If the object is too large, or cannot be converted to the stored version.
pub fn entries_of(resource: &Resource, object: Value) -> Result<Vec<Entry>, Status> {
    let namespace = object["metadata"]["namespace"].as_str();
    let name = metadata::name(&object);
    let key = keys::object_key(resource, namespace, name);
    let mut entries = Vec::new();
    if resource.is(BuiltIn::Services) {
        let owner = Bytes::from(keys::object_path(namespace, name));
        entries.extend(allocation_keys(&object).into_iter().map(|key| (key, owner.clone())));
    }
    let value = form::to_stored(resource, object)?;
    if value.len() > OBJECT_LIMIT_BYTES {
        return Err(Status::too_large(format!("it has {} bytes as JSON, and the limit is {OBJECT_LIMIT_BYTES}", value.len())));
    }
    entries.push((key, value));
    Ok(entries)
}

/// The entry that makes the cluster accept the service account tokens of a JSON Web Key.
pub fn entry_of_token_key(jwk: Value, now: Timestamp) -> Entry {
    let record = KeyRecord::imported(jwk, now);
    (record.store_key(), record.value.to_string().into())
}
