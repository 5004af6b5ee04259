//! Reads share barriers, but never one that began before them.

use std::{sync::atomic::Ordering, time::Duration};

use futures::future::join_all;
use serde_json::json;

use crate::support::{TestServer, store::MemberStore};

#[tokio::test]
async fn a_read_waits_for_the_next_barrier() {
    let (writer, path) = (TestServer::start().await, "/api/v1/namespaces/new");
    let store = MemberStore::new(writer.store.clone(), Duration::from_millis(50));
    let reader = TestServer::with_wrapper(writer.store.clone(), store.clone()).await;
    *store.watch_delay.lock() = Duration::from_millis(300);
    store.barriers.store(0, Ordering::Relaxed);
    let late = async {
        while store.barriers.load(Ordering::Relaxed) == 0 {
            tokio::task::yield_now().await;
        }
        writer.post("/api/v1/namespaces", &json!({ "metadata": { "name": "new" } })).await;
        join_all((0..20).map(|_| reader.get(path))).await
    };
    let (_, late) = tokio::join!(reader.get(path), late);
    assert!(late.iter().all(|reply| reply.code == 200));
    assert_eq!(store.barriers.load(Ordering::Relaxed), 2);
}
