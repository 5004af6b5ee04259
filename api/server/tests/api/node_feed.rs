//! The node feed, read by the informers of a node.

use std::{sync::Arc, time::Duration};

use bytes::Bytes;
use http::{Method, Request};
use http_body_util::{BodyExt, Empty};
use k8s_openapi::api::{
    core::v1::{Node, Service},
    discovery::v1::EndpointSlice,
};
use serde_json::{Value, json};
use tokio::{sync::mpsc, time::timeout};
use tokio_util::{
    io::StreamReader,
    sync::{CancellationToken, DropGuard},
    task::TaskTracker,
};
use tower::ServiceExt;
use trireme_apiserver::RequestContext;
use trireme_controlloop::{Change, Informer, Informers, informer::Watched};
use trireme_transport::node_feed::{Frame, PATH};

use crate::support::{TestServer, empty_store};

const NODES: &str = "/api/v1/nodes";
const TIMEOUT: Duration = Duration::from_secs(30);

fn node_caller() -> RequestContext {
    RequestContext::authenticated("system:node:a".to_owned(), ["system:nodes".to_owned()])
}

fn version(object: &Value) -> String {
    object["metadata"]["resourceVersion"].as_str().unwrap().to_owned()
}

fn ready(status: &str, heartbeat_second: u8) -> Value {
    let heartbeat = format!("2026-01-01T00:00:{heartbeat_second:02}Z");
    json!({ "status": { "conditions": [{ "type": "Ready", "status": status, "lastHeartbeatTime": heartbeat }] } })
}

async fn fed<K: Watched>(server: &TestServer) -> (Arc<Informer<K>>, DropGuard) {
    let stop = CancellationToken::new();
    let informers =
        Informers::new(kube::Client::new(server.api.service(node_caller()), "default"), TaskTracker::new(), stop.clone(), 1);
    informers.feed(|kinds| _ = kinds.add::<K>());
    let informer = informers.get::<K>();
    timeout(TIMEOUT, informer.synced()).await.unwrap();
    (informer, stop.drop_guard())
}

/// The first frames after a position, up to a revision: their types, and the rows of one resource.
async fn read(server: &TestServer, resource: &str, after: &str, up_to: &str) -> Vec<String> {
    let request = Request::get(format!("{PATH}?after={after}")).body(Empty::<Bytes>::new()).unwrap();
    let body = server.api.service(node_caller()).oneshot(request).await.unwrap().into_body();
    let mut frames = StreamReader::new(body.map_err(std::io::Error::other).into_data_stream());
    let mut seen = Vec::new();
    loop {
        match timeout(TIMEOUT, Frame::read(&mut frames)).await.unwrap().unwrap() {
            Frame::Restart => seen.push("restart".to_owned()),
            Frame::Complete(_) => return seen,
            Frame::Batch(batch) => {
                let rows = batch.rows().unwrap().into_iter().filter(|row| row.resource == resource);
                seen.extend(rows.map(|row| format!("{}{}", if row.projection.is_some() { "+" } else { "-" }, row.path)));
                if batch.revision.to_string() == up_to {
                    return seen;
                }
            }
        }
    }
}

#[tokio::test]
async fn a_node_hears_of_every_change_that_it_needs_and_of_no_routine_report() {
    let server = TestServer::start().await;
    assert_eq!(server.post(NODES, &json!({ "metadata": { "name": "a" } })).await.code, 201);
    let (nodes, _running) = fed::<Node>(&server).await;
    let (sender, mut versions) = mpsc::unbounded_channel();
    nodes.on_later_change(move |change| {
        let version = change.object().metadata.resource_version.clone();
        sender.send(version.filter(|_| !matches!(change, Change::Deleted(_)))).unwrap();
    });
    for (subresource, patch, is_routine) in [
        ("/status", ready("True", 1), false),
        ("/status", ready("True", 2), true),
        ("/status", json!({ "status": { "images": [{ "names": ["app:1"], "sizeBytes": 1 }] } }), true),
        ("/status", json!({ "status": { "volumesInUse": ["v"], "volumesAttached": [{ "name": "v", "devicePath": "" }] } }), true),
        ("/status", ready("False", 3), false),
        ("/status", json!({ "status": { "addresses": [{ "type": "InternalIP", "address": "192.0.2.1" }] } }), false),
        ("", json!({ "metadata": { "annotations": { "example.com/key": "value" } } }), true),
        ("", json!({ "metadata": { "annotations": { "trireme.io/gateway": "pod-range" } } }), false),
        ("", json!({ "metadata": { "labels": { "example.com/key": "value" } } }), false),
        ("", json!({ "spec": { "podCIDR": "10.244.0.0/24" } }), false),
        ("", json!({ "spec": { "taints": [{ "key": "node.kubernetes.io/unreachable", "effect": "NoExecute" }] } }), true),
        ("", json!({ "spec": { "taints": [{ "key": "ToBeDeletedByClusterAutoscaler", "effect": "NoSchedule" }] } }), false),
    ] {
        let reply = server.patch(&format!("{NODES}/a{subresource}"), "merge", &patch).await;
        assert_eq!(reply.code, 200, "{}", reply.message());
        if is_routine {
            // A new reader gets the newest row.
            let known = fed::<Node>(&server).await.0.list();
            assert_ne!(known[0].metadata.resource_version, Some(version(&reply.json())), "{patch}");
        } else {
            assert_eq!(timeout(TIMEOUT, versions.recv()).await.unwrap(), Some(Some(version(&reply.json()))), "{patch}");
        }
    }
    let status = json!({
        "addresses": [{ "type": "InternalIP", "address": "192.0.2.1" }],
        "conditions": [{ "type": "Ready", "status": "False" }],
        "daemonEndpoints": { "kubeletEndpoint": { "Port": 0 } },
    });
    assert_eq!(json!(nodes.list()[0].status), status);
    server.delete(&format!("{NODES}/a")).await;
    assert_eq!(timeout(TIMEOUT, versions.recv()).await.unwrap(), Some(None));
}

#[tokio::test]
async fn endpoints_lose_their_targets_and_services_only_their_managed_fields() {
    let server = TestServer::start().await;
    let endpoint = json!({ "addresses": ["10.244.0.2"], "conditions": { "ready": true }, "nodeName": "a", "zone": "z" });
    let mut slice = json!({ "metadata": { "name": "web" }, "addressType": "IPv4", "endpoints": [endpoint] });
    slice["endpoints"][0]["targetRef"] = json!({ "kind": "Pod", "name": "web-1" });
    assert_eq!(server.post("/apis/discovery.k8s.io/v1/namespaces/default/endpointslices", &slice).await.code, 201);
    let service = json!({ "metadata": { "name": "web", "annotations": { "a": "b" } }, "spec": { "ports": [{ "port": 80 }] } });
    let mut service: Service =
        serde_json::from_value(server.post("/api/v1/namespaces/default/services", &service).await.json()).unwrap();
    service.metadata.managed_fields = None;

    let key = trireme_controlloop::ObjectKey::new("default", "web");
    assert_eq!(json!(fed::<EndpointSlice>(&server).await.0.get(&key).unwrap().endpoints), json!([endpoint]));
    assert_eq!(*fed::<Service>(&server).await.0.get(&key).unwrap(), service);
}

#[tokio::test]
async fn a_node_resumes_on_a_master_that_has_seen_its_position_and_restarts_on_any_other() {
    let store = empty_store();
    let (first, second) = (TestServer::over(store.clone()).await, TestServer::over(store.clone()).await);
    let create = async |name: &str| version(&first.post(NODES, &json!({ "metadata": { "name": name } })).await.json());
    create("a").await;
    let position = create("b").await;
    assert_eq!(read(&second, "nodes", "0", "").await, ["restart", "+a", "+b"]);
    first.delete(&format!("{NODES}/a")).await;
    let newest = create("c").await;
    assert_eq!(read(&second, "nodes", &position, &newest).await, ["-a", "+c"]);

    let started_later = TestServer::over(store).await;
    for after in [&position, "999999999"] {
        assert_eq!(read(&started_later, "nodes", after, "").await, ["restart", "+b", "+c"]);
    }
    assert_eq!(first.get(&format!("{PATH}?after=soon")).await.message(), "after must be a revision");
}

#[tokio::test]
async fn a_master_that_starts_has_the_objects_of_custom_kinds_in_its_feed() {
    let store = empty_store();
    let first = TestServer::over(store.clone()).await.leading_without_controllers();
    let schema = json!({ "openAPIV3Schema": { "type": "object" } });
    let crd = json!({ "metadata": { "name": "drills.trireme.io" }, "spec": {
        "group": "trireme.io", "scope": "Cluster", "names": { "plural": "drills", "kind": "Drill" },
        "versions": [{ "name": "v1", "served": true, "storage": true, "schema": schema }],
    } });
    assert_eq!(first.post("/apis/apiextensions.k8s.io/v1/customresourcedefinitions", &crd).await.code, 201);
    let drills = "/apis/trireme.io/v1/drills";
    first.until(drills, |list| list["kind"] == "DrillList").await;
    let drill = json!({ "apiVersion": "trireme.io/v1", "kind": "Drill", "metadata": { "name": "d" } });
    assert_eq!(first.post(drills, &drill).await.code, 201);
    for server in [&first, &TestServer::over(store).await] {
        assert_eq!(read(server, "drills", "0", "").await, ["restart", "+d"]);
    }
}

#[tokio::test]
async fn a_permission_for_all_paths_does_not_open_the_feed() {
    let server = TestServer::start().await;
    let rbac = "/apis/rbac.authorization.k8s.io/v1";
    let rules =
        json!([{ "verbs": ["*"], "nonResourceURLs": ["*"] }, { "verbs": ["*"], "apiGroups": [""], "resources": ["nodes"] }]);
    let role = json!({ "metadata": { "name": "monitor" }, "rules": rules });
    let binding = json!({
        "metadata": { "name": "monitor" }, "subjects": [{ "kind": "User", "name": "jane" }],
        "roleRef": { "apiGroup": "rbac.authorization.k8s.io", "kind": "ClusterRole", "name": "monitor" },
    });
    assert_eq!(server.post(&format!("{rbac}/clusterroles"), &role).await.code, 201);
    assert_eq!(server.post(&format!("{rbac}/clusterrolebindings"), &binding).await.code, 201);
    let refused = server.send(Method::GET, PATH, &[("impersonate-user", "jane")], "").await;
    assert!(
        refused.code == 403 && refused.message().contains(r#"cannot watch resource "endpointslices""#),
        "{}",
        refused.message()
    );
}

#[tokio::test]
async fn a_node_can_read_only_ten_feeds_at_once() {
    let server = TestServer::start().await;
    let open = || server.api.service(node_caller()).oneshot(Request::get(PATH).body(Empty::<Bytes>::new()).unwrap());
    let feeds = futures::future::try_join_all((0..10).map(|_| open())).await.unwrap();
    assert!(feeds.iter().all(|feed| feed.status() == 200));
    assert_eq!(open().await.unwrap().status(), 429);
    drop(feeds);
    assert_eq!(open().await.unwrap().status(), 200);
}
