//! The changes that machines have missed, in the store. The masters make them when such a machine responds again
//! ([`crate::managed`]).

use std::collections::BTreeMap;

use trireme_storage::{
    model::{KeyRange, RangeRequest},
    store::{Store, StoreError},
};

use super::stored;
use crate::control::messages::Pending;

const PREFIX: &str = "/registry/machinechanges/";

fn key(machine: &str) -> String {
    format!("{PREFIX}{machine}")
}

/// By the names of their machines, as this master knows them.
pub async fn all(store: &dyn Store) -> Result<BTreeMap<String, Pending>, StoreError> {
    read(store, KeyRange::prefix(PREFIX)).await
}

async fn read(store: &dyn Store, range: KeyRange) -> Result<BTreeMap<String, Pending>, StoreError> {
    let mut found = BTreeMap::new();
    for one in store.range(RangeRequest::new(range)).await?.key_values {
        let machine = String::from_utf8_lossy(&one.key[PREFIX.len()..]).into_owned();
        found.insert(machine, Pending { revision: one.mod_revision, ..stored::decode(&one)? });
    }
    Ok(found)
}

/// Adds to what the machine has missed already.
pub async fn add(store: &dyn Store, machine: &str, missed: &Pending) -> Result<(), StoreError> {
    loop {
        store.read_barrier().await?;
        let mut pending = read(store, KeyRange::One(key(machine).into())).await?.remove(machine).unwrap_or_default();
        pending.merge(missed);
        if stored::replace(store, key(machine), pending.revision, Some(&pending)).await? {
            return Ok(());
        }
    }
}

/// Records how the attempt to make the `pending` changes has ended, unless a command has added more meanwhile.
pub async fn finish(store: &dyn Store, machine: &str, pending: &Pending, failure: Option<String>) -> Result<(), StoreError> {
    let failed = failure.map(|failure| Pending { failure: Some(failure), ..pending.clone() });
    stored::replace(store, key(machine), pending.revision, failed.as_ref()).await.map(drop)
}

pub async fn delete(store: &dyn Store, machine: &str) -> Result<(), StoreError> {
    stored::delete(store, key(machine)).await
}

#[cfg(test)]
mod tests {
    use serde_json::json;
    use trireme_storage::local::LocalStore;

    use super::*;

    fn of_node_settings(settings: serde_json::Value) -> Pending {
        serde_json::from_value(json!({ "reconfiguration": { "settings": { "master": {}, "node": settings } } })).unwrap()
    }

    #[tokio::test]
    async fn a_later_change_wins_and_is_not_lost_when_an_earlier_attempt_ends() {
        let store = LocalStore::in_memory().unwrap();
        add(&store, "m2", &of_node_settings(json!({ "max-pods": "5", "labels": "a=1" }))).await.unwrap();
        let attempted = all(&store).await.unwrap().remove("m2").unwrap();
        finish(&store, "m2", &attempted, Some("it broke".to_owned())).await.unwrap();
        assert_eq!(all(&store).await.unwrap()["m2"].failure.as_deref(), Some("it broke"));

        add(&store, "m2", &of_node_settings(json!({ "max-pods": null }))).await.unwrap();
        finish(&store, "m2", &attempted, None).await.unwrap();
        let left = all(&store).await.unwrap().remove("m2").unwrap();
        assert_eq!(left, Pending { revision: left.revision, ..of_node_settings(json!({ "max-pods": null, "labels": "a=1" })) });
        finish(&store, "m2", &left, None).await.unwrap();
        assert!(all(&store).await.unwrap().is_empty());
    }
}
