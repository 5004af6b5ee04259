//! Dry runs on a member that is behind the others.

use std::{sync::Arc, time::Duration};

use serde_json::json;
use trireme_storage::{local::LocalStore, store::Store};

use crate::support::{TestServer, store::MemberStore};

const MAPS: &str = "/api/v1/namespaces/default/configmaps";

#[tokio::test]
async fn a_dry_run_uses_the_newest_state() {
    let store = Arc::new(LocalStore::in_memory().expect("a store"));
    let behind = MemberStore::new(store.clone(), Duration::ZERO);
    let server = TestServer::with_wrapper(store.clone(), behind.clone()).await;
    let map = |text: &str| json!({ "apiVersion": "v1", "kind": "ConfigMap", "metadata": { "name": "a" }, "data": { "k": text } });
    assert_eq!(server.post(MAPS, &map("old")).await.code, 201);
    *behind.stopped_at.lock() = Some(store.revision());
    let elsewhere = TestServer::over(store).await;
    assert_eq!(elsewhere.put(&format!("{MAPS}/a"), &map("new")).await.code, 200);
    assert!(behind.stopped_at.lock().is_some(), "the member is still behind");
    let label = json!({ "metadata": { "labels": { "l": "m" } } });
    let tried = server.patch(&format!("{MAPS}/a?dryRun=All"), "merge", &label).await.json();
    assert_eq!((&tried["data"]["k"], &tried["metadata"]["labels"]["l"]), (&json!("new"), &json!("m")));
}
