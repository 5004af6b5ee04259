//! What still works when the store has reached its size limit. This store refuses every write that is not exempt, as a real one
//! does with writes that grow it once it is far over its limit.

use std::{sync::atomic::Ordering, time::Duration};

use http::Method;
use serde_json::{Value, json};
use trireme_apiserver::RequestContext;

use crate::support::{TestServer, empty_store, store::MemberStore};

const MAPS: &str = "/api/v1/namespaces/default/configmaps";
const PODS: &str = "/api/v1/namespaces/default/pods";
const LEASES: &str = "/apis/coordination.k8s.io/v1/namespaces/kube-node-lease/leases";

async fn full_server(objects: &[(&str, Value)]) -> TestServer {
    let store = empty_store();
    let member = MemberStore::new(store.clone(), Duration::ZERO);
    let server = TestServer::with_wrapper(store, member.clone()).await;
    for (path, object) in objects {
        assert_eq!(server.post(path, object).await.code, 201, "{path}");
    }
    member.is_full.store(true, Ordering::Relaxed);
    server
}

async fn send_as_node(server: &TestServer, method: Method, path: &str, body: Value) -> u16 {
    let node = RequestContext::authenticated("system:node:n", ["system:nodes".to_owned()]);
    let media_type = if method == Method::PATCH { "application/merge-patch+json" } else { "application/json" };
    server.send_as(node, method, path, &[("content-type", media_type)], body.to_string()).await.code
}

#[tokio::test]
async fn a_client_cannot_grow_a_full_store_and_learns_the_remedy() {
    let server = full_server(&[(MAPS, json!({ "metadata": { "name": "a", "finalizers": ["example.com/a"] } }))]).await;
    let refused = server.post(MAPS, &json!({ "metadata": { "name": "b" } })).await;
    assert_eq!((refused.code, &refused.json()["reason"]), (507, &json!("InsufficientStorage")));
    assert!(refused.message().contains("(3 of 2 MiB); delete objects") && refused.message().contains("--store-size-limit"));
    let disguised = json!({ "metadata": { "finalizers": null }, "data": { "k": "x".repeat(10_000) } });
    assert_eq!(server.patch(&format!("{MAPS}/a"), "merge", &disguised).await.code, 507);
}

#[tokio::test]
async fn objects_with_finalizers_can_be_deleted_from_a_full_store() {
    let finalizers = ["example.com/a", "example.com/b"];
    let server = full_server(&[(MAPS, json!({ "metadata": { "name": "a", "finalizers": finalizers } }))]).await;
    let path = format!("{MAPS}/a");
    assert_eq!(server.delete(&path).await.code, 200);
    for left in [&finalizers[1..], &[]] {
        assert_eq!(server.patch(&path, "merge", &json!({ "metadata": { "finalizers": left } })).await.code, 200);
    }
    assert_eq!(server.get(&path).await.code, 404);
}

#[tokio::test]
async fn a_node_sends_heartbeats_and_ends_its_pods_when_the_store_is_full() {
    let pod = json!({ "metadata": { "name": "p" }, "spec": { "nodeName": "n", "containers": [{ "name": "c", "image": "i" }] } });
    let server = full_server(&[("/api/v1/nodes", json!({ "metadata": { "name": "n" } })), (PODS, pod)]).await;
    let pod = format!("{PODS}/p");
    assert_eq!(server.delete(&pod).await.code, 200);
    let ready = json!({ "status": { "conditions": [{ "type": "Ready", "status": "True" }] } });
    for (method, path, body, code) in [
        (Method::POST, LEASES.to_owned(), json!({ "metadata": { "name": "n" } }), 201),
        (Method::PATCH, format!("{LEASES}/n"), json!({ "spec": { "renewTime": "2026-01-01T00:00:00.000000Z" } }), 200),
        (Method::PATCH, "/api/v1/nodes/n/status".to_owned(), ready, 200),
        (Method::PATCH, format!("{pod}/status"), json!({ "status": { "phase": "Succeeded" } }), 200),
        (Method::DELETE, pod.clone(), json!({ "gracePeriodSeconds": 0 }), 200),
    ] {
        assert_eq!(send_as_node(&server, method, &path, body).await, code, "{path}");
    }
    assert_eq!(server.get(&pod).await.code, 404);
}
