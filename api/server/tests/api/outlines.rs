//! The outlines of Nodes and EndpointSlices, which every node lists and watches.

use std::{collections::BTreeSet, time::Duration};

use bytes::Bytes;
use futures::{StreamExt, future, stream::FuturesUnordered};
use http::{Request, Response};
use http_body_util::Empty;
use k8s_openapi::api::{core::v1::Node, discovery::v1::EndpointSlice};
use kube::{
    Api,
    api::{ListParams, WatchEvent, WatchParams},
};
use serde_json::{Value, json};
use tokio::time::timeout;
use tower::ServiceExt;
use trireme_apiserver::RequestContext;
use trireme_controlloop::client::{with_outlines, with_outlines_and_readiness};

use crate::support::{TestServer, WatchStream};

const OUTLINE: &str = "trireme.io/outline=true";
const NODES: &str = "/api/v1/nodes";

fn version(object: &Value) -> String {
    object["metadata"]["resourceVersion"].as_str().unwrap().to_owned()
}

fn ready(status: &str, heartbeat_second: u8) -> Value {
    let heartbeat = format!("2026-01-01T00:00:{heartbeat_second:02}Z");
    json!({ "status": { "conditions": [{ "type": "Ready", "status": status, "lastHeartbeatTime": heartbeat }] } })
}

async fn versions_until_deletion(mut watch: WatchStream) -> Vec<String> {
    let mut versions = Vec::new();
    loop {
        let event = watch.next().await.unwrap();
        if event["type"] == "DELETED" {
            return versions;
        }
        versions.push(version(&event["object"]));
    }
}

#[tokio::test]
async fn only_a_watch_that_asks_for_it_misses_routine_reports_and_it_misses_nothing_else() {
    let server = TestServer::start().await;
    let first = server.post(NODES, &json!({ "metadata": { "name": "first" } })).await.json();
    let plain_path = format!("{NODES}?watch=true&resourceVersion={}", version(&first));
    let sparing_path = format!("{plain_path}&{OUTLINE}");
    let (plain, sparing) = (server.watch(&plain_path).await, server.watch(&sparing_path).await);

    let created = version(&server.post(NODES, &json!({ "metadata": { "name": "a" } })).await.json());
    let (mut all, mut relevant) = (vec![created.clone()], vec![created]);
    for (subresource, patch, is_routine) in [
        ("/status", ready("True", 1), false),
        ("/status", ready("True", 2), true),
        ("/status", json!({ "status": { "images": [{ "names": ["app:1"], "sizeBytes": 1 }] } }), true),
        ("/status", json!({ "status": { "volumesInUse": ["v"], "volumesAttached": [{ "name": "v", "devicePath": "" }] } }), true),
        ("/status", ready("False", 3), false),
        ("/status", json!({ "status": { "addresses": [{ "type": "InternalIP", "address": "192.0.2.1" }] } }), false),
        ("", json!({ "metadata": { "annotations": { "key": "value" } } }), false),
        ("", json!({ "spec": { "podCIDR": "10.244.0.0/24" } }), false),
        ("/status", ready("False", 4), true),
        ("", json!({ "spec": { "taints": [{ "key": "node.kubernetes.io/unreachable", "effect": "NoExecute" }] } }), true),
        ("", json!({ "spec": { "taints": [{ "key": "ToBeDeletedByClusterAutoscaler", "effect": "NoSchedule" }] } }), false),
    ] {
        let reply = server.patch(&format!("{NODES}/a{subresource}"), "merge", &patch).await;
        assert_eq!(reply.code, 200, "{}", reply.message());
        all.push(version(&reply.json()));
        relevant.extend(all.last().cloned().filter(|_| !is_routine));
    }
    server.delete(&format!("{NODES}/a")).await;

    assert_eq!(versions_until_deletion(plain).await, all);
    assert_eq!(versions_until_deletion(sparing).await, relevant);
    assert_eq!(versions_until_deletion(server.watch(&sparing_path).await).await, relevant, "a watch that resumes");
}

#[tokio::test]
async fn a_node_that_is_lost_and_returns_causes_no_event_without_readiness() {
    let server = TestServer::start().await;
    let created = version(&server.post(NODES, &json!({ "metadata": { "name": "a" } })).await.json());
    let path = format!("{NODES}?watch=true&resourceVersion={created}&trireme.io/outline=without-readiness");
    let mut watches = vec![server.watch(&path).await];
    for status in ["True", "Unknown", "True"] {
        assert_eq!(server.patch(&format!("{NODES}/a/status"), "merge", &ready(status, 1)).await.code, 200);
    }
    watches.push(server.watch(&path).await);
    let routed = server.patch(&format!("{NODES}/a"), "merge", &json!({ "spec": { "podCIDR": "10.244.0.0/24" } })).await.json();
    server.delete(&format!("{NODES}/a")).await;
    watches.push(server.watch(&path).await);
    for watch in watches {
        assert_eq!(versions_until_deletion(watch).await, [version(&routed)]);
    }
}

#[tokio::test]
async fn the_client_of_a_node_lists_and_watches_outlines() {
    let server = TestServer::start().await;
    let client = with_outlines_and_readiness(server.client());
    let addresses = json!([{ "type": "InternalIP", "address": "192.0.2.1" }]);
    let mut node = ready("True", 1);
    node["metadata"] = json!({ "name": "a", "labels": { "zone": "z" } });
    node["status"]["addresses"] = addresses.clone();
    node["status"]["capacity"] = json!({ "cpu": "2" });
    let (nodes, no_options) = (Api::<Node>::all(client.clone()), ListParams::default());
    let before = nodes.list(&no_options).await.unwrap().metadata.resource_version.unwrap();
    assert_eq!(server.post(NODES, &node).await.code, 201);

    let listed = nodes.list(&no_options).await.unwrap().items.remove(0);
    let event = nodes.watch(&WatchParams::default(), &before).await.unwrap().boxed().next().await;
    assert!(matches!(event, Some(Ok(WatchEvent::Added(watched))) if watched == listed));
    assert_eq!((listed.metadata.labels.unwrap()["zone"].as_str(), listed.metadata.managed_fields), ("z", None));
    let (conditions, endpoints) = (json!([{ "type": "Ready", "status": "True" }]), json!({ "kubeletEndpoint": { "Port": 0 } }));
    assert_eq!(json!(listed.status), json!({ "addresses": addresses, "conditions": conditions, "daemonEndpoints": endpoints }));
    assert!(nodes.get("a").await.unwrap().status.unwrap().capacity.is_some(), "a single Node is whole");
    let smaller = Api::<Node>::all(with_outlines(server.client())).list(&no_options).await.unwrap().items.remove(0);
    assert_eq!(json!(smaller.status), json!({ "addresses": addresses, "daemonEndpoints": endpoints }));

    let endpoint = json!({ "addresses": ["10.244.0.2"], "conditions": { "ready": true }, "nodeName": "a", "zone": "z" });
    let mut slice = json!({ "metadata": { "name": "web" }, "addressType": "IPv4", "endpoints": [endpoint] });
    slice["endpoints"][0]["targetRef"] = json!({ "kind": "Pod", "name": "web-1" });
    assert_eq!(server.post("/apis/discovery.k8s.io/v1/namespaces/default/endpointslices", &slice).await.code, 201);
    let slices = Api::<EndpointSlice>::all(client).list(&no_options.fields("metadata.name=web")).await.unwrap();
    assert_eq!(json!(slices.items[0].endpoints), json!([endpoint]));
}

#[tokio::test]
async fn other_kinds_verbs_and_forms_have_no_outlines() {
    let server = TestServer::start().await;
    let why = "trireme.io/outline is only supported for lists and watches of nodes and endpointslices as JSON";
    for (path, accept) in
        [("/api/v1/pods", "application/json"), ("/api/v1/nodes/a", "application/json"), (NODES, "application/yaml")]
    {
        let refused = server.send(http::Method::GET, &format!("{path}?{OUTLINE}"), &[("accept", accept)], "").await;
        assert!(refused.code == 400 && String::from_utf8_lossy(&refused.body).contains("is only supported"), "{path}");
    }
    assert_eq!(server.get(&format!("/api/v1/pods?{OUTLINE}")).await.message(), why);
}

#[tokio::test]
async fn a_list_of_outlines_has_no_pages() {
    let server = TestServer::start().await;
    for name in ["a", "b", "c"] {
        assert_eq!(server.post(NODES, &json!({ "metadata": { "name": name } })).await.code, 201);
    }
    let list = server.get(&format!("{NODES}?limit=1&{OUTLINE}")).await.json();
    assert_eq!((list["items"].as_array().unwrap().len(), &list["metadata"]["continue"]), (3, &Value::Null));
}

fn node_caller(number: usize) -> RequestContext {
    RequestContext::authenticated(format!("system:node:{number}"), ["system:nodes".to_owned()])
}

async fn get_as_node(server: &TestServer, number: usize, path: String) -> Response<impl Sized + use<>> {
    let node = node_caller(number);
    server.api.service(node).oneshot(Request::get(path).body(Empty::<Bytes>::new()).unwrap()).await.unwrap()
}

#[tokio::test]
async fn one_node_cannot_take_all_places_for_lists_of_outlines() {
    let server = TestServer::start().await;
    let list = |node| get_as_node(&server, node, format!("{NODES}?{OUTLINE}"));
    let answers = [list(1).await, list(1).await, list(1).await, list(2).await];
    assert_eq!(answers.each_ref().map(Response::status), [200, 200, 429, 200]);
    drop(answers);
    assert_eq!(list(1).await.status(), 200);
}

#[tokio::test]
async fn lists_of_outlines_that_nodes_do_not_read_hold_up_only_other_such_lists() {
    let server = TestServer::start().await;
    let mut lists: FuturesUnordered<_> = (0..2000).map(|node| get_as_node(&server, node, format!("{NODES}?{OUTLINE}"))).collect();
    let mut unread = Vec::new();
    while let Ok(Some(answer)) = timeout(Duration::from_millis(500), lists.next()).await {
        unread.push(answer);
    }
    assert!(!lists.is_empty(), "all lists are sent at once");

    for path in [NODES.to_owned(), format!("/apis/discovery.k8s.io/v1/endpointslices?{OUTLINE}")] {
        assert_eq!(get_as_node(&server, 0, path).await.status(), 200);
    }
    drop(unread);
    assert!(lists.all(|answer| future::ready(answer.status() == 200)).await);
}

#[tokio::test]
async fn nodes_share_one_compressed_list_until_an_outline_changes() {
    let server = TestServer::start().await;
    for name in ["a", "b"] {
        let node = json!({ "metadata": { "name": name, "annotations": { "large": name.repeat(200_000) } } });
        assert_eq!(server.post(NODES, &node).await.code, 201);
    }
    let list = async |number: usize, options: ListParams| {
        let node = node_caller(number);
        let service =
            ServiceExt::<Request<kube::client::Body>>::map_response(server.api.service(node), |response: Response<_>| {
                assert_eq!(response.headers()["content-encoding"], "gzip");
                response
            });
        Api::<Node>::all(with_outlines(kube::Client::new(service, "default"))).list(&options).await.unwrap()
    };
    let first = list(1, ListParams::default()).await;
    assert_eq!(server.patch(&format!("{NODES}/a/status"), "merge", &ready("True", 1)).await.code, 200);
    assert_eq!(list(2, ListParams::default()).await.metadata, first.metadata);
    assert_eq!((first.items.len(), list(3, ListParams::default().fields("metadata.name=b")).await.items.len()), (2, 1));
    server.delete(&format!("{NODES}/a")).await;
    assert_eq!(list(4, ListParams::default()).await.items, first.items[1..]);
}

#[tokio::test]
async fn one_list_serves_all_nodes_that_wait_while_an_outline_keeps_changing() {
    let server = TestServer::start().await;
    assert_eq!(server.post(NODES, &json!({ "metadata": { "name": "a" } })).await.code, 201);
    let annotate = async |number: usize| {
        let patch = json!({ "metadata": { "annotations": { "number": number.to_string() } } });
        version(&server.patch(&format!("{NODES}/a"), "merge", &patch).await.json())
    };
    let listed_version = async |number| {
        let client = with_outlines(kube::Client::new(server.api.service(node_caller(number)), "default"));
        let mut list = Api::<Node>::all(client).list(&ListParams::default()).await.unwrap();
        list.items.remove(0).metadata.resource_version.unwrap()
    };
    let mut waiting: FuturesUnordered<_> = (0..100).map(listed_version).collect();
    let mut versions = BTreeSet::new();
    while let Some(version) = waiting.next().await {
        versions.insert(version);
        annotate(waiting.len()).await;
    }
    // The first list may be begun before the last node has asked.
    assert!(versions.len() <= 2, "{versions:?}");
    assert_eq!(annotate(100).await, listed_version(0).await, "a node that asks after a change sees it");
}

#[tokio::test]
async fn a_node_that_is_far_behind_is_told_to_list_the_nodes_again() {
    let server = TestServer::start().await;
    let create = async |number: u8| server.post(NODES, &json!({ "metadata": { "name": format!("n{number}") } })).await.json();
    let watch = async |after: &Value, outline| {
        server.watch(&format!("{NODES}?watch=true&resourceVersion={}&trireme.io/outline={outline}", version(after))).await
    };
    let mut nodes = vec![create(0).await];
    let unread = watch(&nodes[0], "without-readiness").await;
    for number in 1..250 {
        nodes.push(create(number).await);
    }
    // A list waits until the cache has all events.
    assert_eq!(server.get(NODES).await.code, 200);
    for mut expired in [unread, watch(&nodes[0], "without-readiness").await] {
        assert_eq!(expired.next().await.unwrap()["object"]["code"], 410);
        assert_eq!(expired.next().await, None);
    }
    server.delete(&format!("{NODES}/n0")).await;
    for (last, outline) in [(100, "without-readiness"), (0, "true")] {
        let expected: Vec<String> = nodes[last + 1..].iter().map(version).collect();
        assert_eq!(versions_until_deletion(watch(&nodes[last], outline).await).await, expected);
    }
}
