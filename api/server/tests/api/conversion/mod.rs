//! Custom kinds with a conversion webhook.

mod webhook;

use std::time::Duration;

use futures::future::join_all;
use http::Method;
use serde_json::{Value, json};
use trireme_schema::json::Json;

use self::webhook::{CRD, Cluster, V1, V2, bundle, site, until, versions};
use crate::support::{CertificateAuthority, Reply};

const CLIENT_CONFIG: &str = "spec.conversion.webhook.clientConfig";

/// The object without its kind and metadata.
fn fields(reply: &Reply) -> Value {
    let mut object = reply.json();
    object.as_object_mut().expect("an object").retain(|name, _| !["apiVersion", "kind", "metadata"].contains(&name.as_str()));
    object
}

fn column(list: &Reply, path: &str) -> Vec<String> {
    assert_eq!(list.code, 200, "{}", list.message());
    list.json()["items"].items().iter().map(|item| item.at(path).text().to_owned()).collect()
}

#[tokio::test]
async fn all_verbs_convert_over_one_connection() {
    let Cluster { server, webhook, .. } = Cluster::start().await;
    let (in_v1, in_v2) = (format!("{V1}/a"), format!("{V2}/a"));
    let created = server.post(V2, &site("v2", "a", json!({ "host": "h", "port": "1" }))).await;
    assert_eq!(fields(&created), json!({ "host": "h", "port": "1", "scheme": "http" }));
    assert_eq!(fields(&server.get(&in_v1).await), json!({ "hostPort": "h:1", "scheme": "http" }));
    assert_eq!(server.get(&in_v2).await.json(), created.json());

    let mut changed = created.json();
    changed.set("port", "2");
    let updated = server.put(&in_v2, &changed).await.json();
    assert_eq!(server.put(&in_v2, &updated).await.json(), updated, "nothing is written");
    assert_eq!(server.patch(&in_v2, "merge", &json!({ "host": "i" })).await.json().at("metadata.generation"), 3);
    assert_eq!(server.get(&in_v1).await.json()["hostPort"], "i:2");
    assert_eq!((server.delete(&in_v2).await.code, server.get(&in_v1).await.code), (200, 404));
    assert_eq!(webhook.lock().connections, 1);
}

#[tokio::test]
async fn a_service_leads_to_the_webhook_in_its_pod() {
    let cluster @ Cluster { server, port, .. } = &Cluster::start().await;
    let service = json!({ "metadata": { "name": "s" }, "spec": { "ports": [{ "port": 443 }] } });
    server.post("/api/v1/namespaces/default/services", &service).await;
    cluster
        .redefine(CLIENT_CONFIG, json!({ "url": null, "service": { "namespace": "default", "name": "s", "path": "/convert" } }))
        .await;
    cluster.create_v1("a", "h:1").await;
    let why = r#"Post "https://s.default.svc:443/convert?timeout=30s": no endpoints available for service "s""#;
    assert_eq!(server.get(V2).await.message(), format!("conversion webhook for example.com/v1, Kind=Site failed: {why}"));
    let slice = json!({
        "metadata": { "name": "s", "labels": { "kubernetes.io/service-name": "s" } }, "addressType": "IPv4",
        "ports": [{ "port": port }], "endpoints": [{ "addresses": ["10.1.0.7"], "targetRef": { "name": "p" } }],
    });
    server.post("/apis/discovery.k8s.io/v1/namespaces/default/endpointslices", &slice).await;
    assert_eq!(column(&server.get(V2).await, "host"), ["h"]);
}

#[tokio::test]
async fn an_endpoint_that_was_written_by_hand_leads_to_the_node_with_its_address() {
    let cluster @ Cluster { server, port, .. } = &Cluster::start().await;
    let range = json!({ "spec": { "podCIDR": "10.1.0.0/24", "podCIDRs": ["10.1.0.0/24"] } });
    assert_eq!(server.patch("/api/v1/nodes/n1", "merge", &range).await.code, 200);
    let service = json!({ "metadata": { "name": "s" }, "spec": { "ports": [{ "port": 443 }] } });
    server.post("/api/v1/namespaces/default/services", &service).await;
    let slice = json!({
        "metadata": { "name": "s", "labels": { "kubernetes.io/service-name": "s" } }, "addressType": "IPv4",
        "ports": [{ "port": port }], "endpoints": [{ "addresses": ["10.1.0.7"] }],
    });
    server.post("/apis/discovery.k8s.io/v1/namespaces/default/endpointslices", &slice).await;
    let reference = json!({ "namespace": "default", "name": "s", "path": "/convert" });
    cluster.redefine(CLIENT_CONFIG, json!({ "url": null, "service": reference })).await;
    cluster.create_v1("a", "h:1").await;
    assert_eq!(column(&server.get(V2).await, "host"), ["h"]);
}

#[tokio::test]
async fn a_call_tries_another_pod_when_the_agent_of_a_node_is_stopped() {
    let cluster @ Cluster { server, port, .. } = &Cluster::start().await;
    let service = json!({ "metadata": { "name": "s" }, "spec": { "ports": [{ "port": 443 }] } });
    server.post("/api/v1/namespaces/default/services", &service).await;
    let agent = json!({
        "addresses": [{ "type": "InternalIP", "address": "127.0.0.1" }], "daemonEndpoints": { "kubeletEndpoint": { "Port": 1 } },
    });
    server.post("/api/v1/nodes", &json!({ "metadata": { "name": "stopped" }, "status": agent })).await;
    let spec = json!({ "nodeName": "stopped", "containers": [{ "name": "a", "image": "i" }] });
    server.post("/api/v1/namespaces/default/pods", &json!({ "metadata": { "name": "q" }, "spec": spec })).await;
    let running = json!({ "status": { "phase": "Running", "podIP": "10.1.0.8" } });
    assert_eq!(server.patch("/api/v1/namespaces/default/pods/q/status", "merge", &running).await.code, 200);
    let endpoint = |address: &str, pod: &str| json!({ "addresses": [address], "targetRef": { "name": pod } });
    let slice = json!({
        "metadata": { "name": "s", "labels": { "kubernetes.io/service-name": "s" } }, "addressType": "IPv4",
        "ports": [{ "port": port }], "endpoints": [endpoint("10.1.0.7", "p"), endpoint("10.1.0.8", "q")],
    });
    server.post("/apis/discovery.k8s.io/v1/namespaces/default/endpointslices", &slice).await;
    cluster
        .redefine(CLIENT_CONFIG, json!({ "url": null, "service": { "namespace": "default", "name": "s", "path": "/convert" } }))
        .await;
    // Each new object needs a call, which begins with a random pod.
    for number in 0..20 {
        let name = format!("site-{number}");
        cluster.create_v1(&name, "h:1").await;
        let read = server.get(&format!("{V2}/{name}")).await;
        assert_eq!(read.code, 200, "{}", read.message());
    }
}

#[tokio::test]
async fn lists_convert_once_in_batches_and_select_in_the_requested_version() {
    let cluster @ Cluster { server, .. } = &Cluster::start().await;
    for number in 0..510 {
        cluster.create_v1(&format!("a{number:03}"), &format!("h{}:{number}", number % 505)).await;
    }
    cluster.redefine("spec.versions", versions("v2")).await;
    cluster.create_v1("b", "h1:b").await;
    cluster.take_calls();
    let selected = format!("{V2}?fieldSelector=host=h1");
    let first = server.get(&format!("{selected}&limit=2")).await;
    assert_eq!(column(&first, "port"), ["1", "506"]);
    let next = format!("{selected}&limit=2&continue={}", first.json().at("metadata.continue").text());
    assert_eq!(column(&server.get(&next).await, "port"), ["b"]);
    assert_eq!(column(&server.get(V2).await, "apiVersion"), ["example.com/v2"; 511]);
    assert_eq!(column(&server.get(&format!("{V1}?fieldSelector=hostPort=h1:b")).await, "metadata.name"), ["b"]);
    assert_eq!(cluster.take_calls(), [500, 10, 1]);

    cluster.create_v1("c", "h1:c").await;
    assert_eq!(column(&server.delete(&selected).await, "port"), ["1", "506", "b", "c"]);
    assert_eq!(column(&server.get(V1).await, "hostPort").len(), 508);
}

#[tokio::test]
async fn watches_select_converted_objects_in_order_and_share_the_calls() {
    let cluster @ Cluster { server, webhook, .. } = &Cluster::start().await;
    cluster.create_v1("a", "h:1").await;
    let path = format!("{V2}?watch=true&fieldSelector=host=h");
    let mut watches = join_all([(); 5].map(|()| server.watch(&path))).await;
    cluster.create_v1("b", "other:2").await;
    for host_port in ["h:3", "h:4", "other:5"] {
        server.patch(&format!("{V1}/b"), "merge", &json!({ "hostPort": host_port })).await;
    }
    server.delete(&format!("{V1}/a")).await;
    let mut revision = 0;
    for expected in [("ADDED", "1"), ("ADDED", "3"), ("MODIFIED", "4"), ("DELETED", "4"), ("DELETED", "1")] {
        let before = revision;
        for event in join_all(watches.iter_mut().map(|watch| watch.next())).await {
            let event = event.expect("an event");
            assert_eq!((event["type"].text(), event.at("object.port").text()), expected);
            revision = event.at("object.metadata.resourceVersion").text().parse().expect("a number");
            assert!(revision > before);
        }
    }
    assert_eq!(cluster.take_calls().iter().sum::<usize>(), 5);

    webhook.lock().lie = Some(("response", Value::Null));
    cluster.create_v1("c", "h:6").await;
    assert_eq!((watches[0].summary().await.0.as_str(), watches[0].next().await), ("ERROR", None));
}

#[tokio::test]
async fn managers_own_their_fields_across_versions() {
    let Cluster { server, webhook, .. } = Cluster::start().await;
    let apply = async |version: &str, manager: &str, fields: Value| {
        let path = format!("{}/a?fieldManager={manager}", V1.replace("v1", version));
        server
            .send(
                Method::PATCH,
                &path,
                &[("content-type", "application/apply-patch+yaml")],
                site(version, "a", fields).to_string(),
            )
            .await
    };
    assert_eq!(apply("v2", "new", json!({ "host": "h", "port": "1" })).await.code, 201);
    let refused = apply("v1", "old", json!({ "hostPort": "h:2" })).await;
    assert_eq!(refused.message(), r#"Apply failed with 1 conflict: conflict with "new": .port"#);
    assert_eq!(fields(&apply("v1", "new", json!({ "scheme": "ftp" })).await), json!({ "scheme": "ftp" }));

    apply("v2", "new", json!({ "host": "h", "port": "1" })).await;
    let owners = async |host_port: &str| {
        let patched = server.patch(&format!("{V1}/a"), "merge", &json!({ "hostPort": host_port })).await;
        patched.json().at("metadata.managedFields").clone()
    };
    let before = owners("h:3").await;
    assert_eq!(before[0]["fieldsV1"], json!({ "f:host": {} }));
    webhook.lock().lie = Some(("response", Value::Null));
    assert_eq!(owners("i:3").await, before, "an update in the stored version does not need the webhook");
}

#[tokio::test]
async fn false_responses_are_refused_and_nothing_is_stored() {
    let cluster @ Cluster { server, webhook, .. } = &Cluster::start().await;
    cluster.create_v1("a", "h:1").await;
    for (path, value, expected) in [
        ("kind", json!("Pod"), "failed: expected webhook response of apiextensions.k8s.io/v1, Kind=ConversionReview, got"),
        ("padding", json!("x".repeat(4 << 20)), "length limit exceeded"),
        ("response", json!(null), "failed: no response provided"),
        ("response", json!(7), "failed: the response is not a ConversionReview"),
        ("response.uid", json!("x"), "failed: expected response.uid="),
        ("response.result", json!({ "message": "not today" }), "failed: not today"),
        ("response.result.status", json!("Failure"), "failed: response.result.status was 'Failure', not 'Success'"),
        ("response.convertedObjects", json!([]), "returned 0 objects, expected 1"),
        ("response.convertedObjects", json!([7]), "returned invalid object at index 0"),
        ("object.apiVersion", json!("example.com/v3"), "invalid groupVersion"),
        ("object.kind", json!("Pod"), "invalid kind (expected Site, received Pod)"),
        ("object.metadata.name", json!("x"), "returned invalid object: must have the same name"),
        ("object.metadata.namespace", json!("x"), "must have the same namespace: default != x"),
        ("object.metadata.uid", json!("x"), "must have the same UID"),
        ("object.metadata.labels", json!("x"), "invalid metadata.labels of type string in converted object"),
        ("object.metadata.labels.a", json!(true), "metadata.labels[a] must be a string, but is bool"),
        ("object.metadata.labels.a", json!("?"), "returned invalid metadata: metadata.labels: Invalid value"),
        ("object.metadata.annotations.?", json!("a"), "returned invalid metadata: metadata.annotation: Invalid value"),
    ] {
        webhook.lock().lie = Some((path, value));
        for reply in [server.get(&format!("{V2}/a")).await, server.post(V2, &site("v2", "b", json!({}))).await] {
            assert!(reply.code == 500 && reply.message().contains(expected), "{path}: {}", reply.message());
        }
    }
    assert_eq!(column(&server.get(V1).await, "metadata.name"), ["a"]);

    webhook.lock().lie = Some(("response.uid", json!("x")));
    cluster.redefine("spec.conversion.webhook.conversionReviewVersions", json!(["v1beta1", "v1"])).await;
    assert_eq!(column(&server.get(V2).await, "host"), ["h"], "v1beta1 needs no UID");
}

#[tokio::test]
async fn a_webhook_changes_no_metadata_but_labels_and_annotations() {
    let cluster @ Cluster { server, webhook, .. } = &Cluster::start().await;
    cluster.create_v1("a", "h:1").await;
    let mut expected = server.get(&format!("{V1}/a")).await.json()["metadata"].take();
    ["labels.a", "annotations.a"].into_iter().for_each(|path| expected.set(path, "b"));
    let mut sent = expected.clone();
    sent.set("finalizers", json!(["example.com/keep"]));
    sent.set("resourceVersion", "1");
    webhook.lock().lie = Some(("object.metadata", sent));
    assert_eq!(server.get(&format!("{V2}?labelSelector=a=b")).await.json()["items"][0]["metadata"], expected);
}

#[tokio::test]
async fn an_unreachable_webhook_is_reported_and_its_crd_can_be_deleted() {
    let cluster @ Cluster { server, port, .. } = &Cluster::start().await;
    cluster.create_v1("a", "h:1").await;
    cluster.redefine("spec.versions", versions("v2")).await;
    for (config, expected) in [
        (json!({ "url": format!("https://127.0.0.1:{port}") }), "404 Not Found: no such page"),
        (
            json!({ "caBundle": bundle(&CertificateAuthority::new()) }),
            "tls: failed to verify certificate: x509: certificate signed by unknown authority",
        ),
        (json!({ "caBundle": null }), "tls: failed to verify certificate: x509: certificate signed by unknown authority"),
        (json!({ "url": "https://127.0.0.1:1" }), "dial tcp 127.0.0.1:1"),
    ] {
        cluster.redefine(CLIENT_CONFIG, config).await;
        let reply = server.get(V2).await;
        assert!(reply.code == 500 && reply.message().contains(expected), "{}", reply.message());
    }
    server.delete(CRD).await;
    until(async || server.get(CRD).await.code == 404).await;
}

#[tokio::test]
async fn a_hanging_webhook_times_out_and_delays_nobody_else() {
    const WAITING: usize = 12;
    let cluster @ Cluster { server, webhook, .. } = &Cluster::start().await;
    webhook.lock().hangs = true;
    let large = site("v2", "large", json!({ "host": "x".repeat(2_700_000) }));
    let others = async {
        until(async || webhook.lock().calls.len() == WAITING).await;
        assert_eq!(server.post(V2, &large).await.code, 429, "the memory for waiting requests is limited");
        cluster.create_v1("a", "h:1").await;
        assert_eq!(column(&server.get(V1).await, "hostPort"), ["h:1"]);
        tokio::time::pause();
        tokio::time::advance(Duration::from_secs(30)).await;
        tokio::time::resume();
    };
    let (replies, ()) = tokio::join!(join_all([(); WAITING].map(|()| server.post(V2, &large))), others);
    assert!(replies.iter().all(|reply| reply.message().ends_with("context deadline exceeded")), "{}", replies[0].message());
}
