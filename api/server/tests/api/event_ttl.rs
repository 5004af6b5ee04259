//! Events expire by the time of the masters.

use std::{
    sync::{Arc, atomic::Ordering},
    time::Duration,
};

use serde_json::{Value, json};
use tokio_util::task::AbortOnDropHandle;
use trireme_apiserver::RequestContext;
use trireme_schema::json::Json;
use trireme_storage::{
    local::LocalStore,
    model::{Operation, Transaction},
    store::Store,
};

use crate::support::{TestServer, empty_store, store::MemberStore};

const EVENTS: &str = "/api/v1/namespaces/default/events";
const TTL_SECONDS: i64 = 100;

async fn start(store: &Arc<LocalStore>) -> (TestServer, Arc<MemberStore>) {
    let member = MemberStore::new(store.clone(), Duration::ZERO);
    let server = TestServer::configured(store.clone(), |config| {
        config.store = member.clone();
        config.event_ttl = Duration::from_secs(TTL_SECONDS.unsigned_abs());
        config.watch_history = 10_000;
    });
    (server.await, member)
}

/// Runs the loop until the result is dropped. Returns when it has noted the time of the existing Events.
async fn lead(server: &TestServer) -> AbortOnDropHandle<()> {
    assert_eq!(server.get(&format!("{EVENTS}?limit=1")).await.code, 200, "the cache has all Events");
    let mut changes = server.store.watch(server.store.revision().next()).await.unwrap();
    let running = tokio::spawn(server.api.clone().run_loops(RequestContext::master("leader"), |name| name == "event-ttl"));
    tokio::time::timeout(Duration::from_secs(30), changes.next()).await.expect("a write of the loop").unwrap();
    AbortOnDropHandle::new(running)
}

fn event(name: &str, time: &str) -> Value {
    let pod = json!({ "kind": "Pod", "name": "p", "namespace": "default" });
    json!({ "metadata": { "name": name, "namespace": "default" }, "involvedObject": pod, "lastTimestamp": time })
}

fn names(list: &Value) -> Vec<&str> {
    list["items"].items().iter().map(|event| event.at("metadata.name").text()).collect()
}

#[tokio::test]
async fn events_expire_after_their_last_write_whatever_their_times_say_and_across_leaders() {
    let store = empty_store();
    let (first, _) = start(&store).await;
    for (name, time) in [("from-the-future", "2999-01-01T00:00:00Z"), ("written-again", "2000-01-01T00:00:00Z")] {
        assert_eq!(first.post(EVENTS, &event(name, time)).await.code, 201);
    }
    drop(lead(&first).await);
    assert_eq!(first.patch(&format!("{EVENTS}/written-again"), "merge", &json!({ "count": 2 })).await.code, 200);

    let (second, _) = start(&store).await;
    second.clock.advance(TTL_SECONDS + 1);
    let _leading = lead(&second).await;
    second.until(EVENTS, |list| names(list) == ["written-again"]).await;
    second.clock.advance(TTL_SECONDS + 1);
    second.until(EVENTS, |list| names(list).is_empty()).await;
}

#[tokio::test]
async fn many_events_expire_in_few_writes_and_each_at_a_revision_of_its_own() {
    const COUNT: u64 = 1500;
    let store = empty_store();
    let put = |number| Operation::put(format!("/registry/core/events/default/{number}"), r#"{"metadata":{}}"#);
    store.transact(Transaction { success: (0..COUNT).map(put).collect(), ..Transaction::default() }).await.unwrap();
    let (server, member) = start(&store).await;
    let _leading = lead(&server).await;
    let before = store.revision().0;
    let mut watch = server.watch(&format!("{EVENTS}?watch=1&resourceVersion={before}")).await;
    member.transactions.store(0, Ordering::Relaxed);
    server.clock.advance(TTL_SECONDS + 1);
    let mut last_revision = before;
    for _ in 0..COUNT {
        let event = watch.next().await.expect("a deletion");
        let revision: u64 = event.at("object.metadata.resourceVersion").text().parse().unwrap();
        assert!(event["type"] == "DELETED" && revision > last_revision, "{event}");
        last_revision = revision;
    }
    assert_eq!(member.transactions.load(Ordering::Relaxed), 2);
}
