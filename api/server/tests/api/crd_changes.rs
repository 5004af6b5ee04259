//! A CRD changes, and reading its objects again takes long.

use std::{pin::pin, sync::atomic::Ordering, time::Duration};

use futures::poll;
use serde_json::{Value, json};
use trireme_schema::json::Json;

use crate::support::{TestServer, empty_store, store::MemberStore};

const MAPS: &str = "/api/v1/namespaces/default/configmaps";
const WIDGETS: &str = "/apis/example.com/v1/namespaces/default/widgets";

async fn create(server: &TestServer, name: &str) -> Value {
    let created =
        server.post(WIDGETS, &json!({ "apiVersion": "example.com/v1", "kind": "Widget", "metadata": { "name": name } })).await;
    assert_eq!(created.code, 201, "{}", created.message());
    created.json()
}

async fn add_default(server: &TestServer, crd: &str, field: &str) {
    let path = format!("/spec/versions/0/schema/openAPIV3Schema/properties/{field}");
    let patch = json!([{ "op": "add", "path": path, "value": { "type": "integer", "default": 7 } }]);
    assert_eq!(server.patch(crd, "json", &patch).await.code, 200);
}

#[tokio::test]
async fn other_kinds_are_served_while_the_objects_of_a_changed_crd_are_read() {
    let store = empty_store();
    let member = MemberStore::new(store.clone(), Duration::ZERO);
    let server = TestServer::with_wrapper(store, member.clone()).await.leading_without_controllers();
    let crd = server.define_widgets(json!({ "type": "object", "properties": { "a": { "type": "integer" } } }), &["v1"]).await;
    create(&server, "deleted").await;
    let last_seen = create(&server, "kept").await.at("metadata.resourceVersion").text().to_owned();

    member.holds_visits.store(true, Ordering::Relaxed);
    add_default(&server, &crd, "first").await;
    assert_eq!(server.post(MAPS, &json!({ "metadata": { "name": "m" } })).await.code, 201);
    assert_eq!(server.get(&format!("{MAPS}/m")).await.code, 200);
    let mut list = pin!(server.get(WIDGETS));
    // The CRD changes again, and so do its objects.
    add_default(&server, &crd, "second").await;
    create(&server, "new").await;
    assert_eq!(server.delete(&format!("{WIDGETS}/deleted")).await.code, 200);
    for _ in 0..10 {
        assert_eq!(server.get(MAPS).await.code, 200);
        assert!(poll!(&mut list).is_pending(), "no client gets objects without the new defaults");
    }

    member.holds_visits.store(false, Ordering::Relaxed);
    let list = list.await.json();
    let summary = |widget: &Value| format!("{} {} {}", widget.at("metadata.name").text(), widget["first"], widget["second"]);
    assert_eq!(list["items"].items().iter().map(summary).collect::<Vec<_>>(), ["kept 7 7", "new 7 7"]);
    let mut watch = server.watch(&format!("{WIDGETS}?watch=1&resourceVersion={last_seen}")).await;
    for (kind, name) in [("ADDED", "new"), ("DELETED", "deleted")] {
        assert_eq!(watch.summary().await, (kind.into(), name.into()));
    }
}
