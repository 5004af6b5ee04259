//! Quotas with a leader that counts, and with several servers. `parity/cases/quotas.yaml` has the rules for single writes.

use std::{
    sync::{Arc, atomic::Ordering},
    time::Duration,
};

use futures::future::join_all;
use http::Method;
use serde_json::{Value, json};
use trireme_apiserver::RequestContext;
use trireme_schema::json::Json;

use crate::support::{TestServer, store::MemberStore};

const QUOTAS: &str = "/api/v1/namespaces/default/resourcequotas";
const QUOTA: &str = "/api/v1/namespaces/default/resourcequotas/q";
const PODS: &str = "/api/v1/namespaces/default/pods";
const SECRETS: &str = "/api/v1/namespaces/default/secrets";

fn named(name: &str) -> Value {
    json!({ "metadata": { "name": name } })
}

fn pod(name: &str, cpu: &str) -> Value {
    let container = json!({ "name": "c", "image": "i", "resources": { "requests": { "cpu": cpu } } });
    json!({ "metadata": { "name": name }, "spec": { "nodeName": "n", "containers": [container] } })
}

async fn add_quota(server: &TestServer, spec: Value) {
    assert_eq!(server.post(QUOTAS, &json!({ "metadata": { "name": "q" }, "spec": spec })).await.code, 201);
    server.until(QUOTA, |quota| quota.has("status.hard")).await;
}

async fn until_used(server: &TestServer, used: Value) {
    server.until(QUOTA, |quota| *quota.at("status.used") == used).await;
}

async fn another_master(first: &TestServer) -> (TestServer, Arc<MemberStore>) {
    let store = MemberStore::new(first.store.clone(), Duration::from_millis(1));
    (TestServer::with_wrapper(first.store.clone(), store.clone()).await, store)
}

#[tokio::test]
async fn pods_stop_counting_when_they_finish_or_are_stuck_in_their_deletion() {
    let server = TestServer::start().await.leading();
    let used = |objects: &str, pods: &str, cpu: &str| json!({ "count/pods": objects, "pods": pods, "cpu": cpu });
    for (name, cpu) in [("a", "1"), ("b", "2"), ("c", "4")] {
        assert_eq!(server.post(PODS, &pod(name, cpu)).await.code, 201);
    }
    add_quota(&server, json!({ "hard": used("1", "1", "1") })).await;
    until_used(&server, used("3", "3", "7")).await;
    // The namespace is over its quota, which must not block any of this.
    assert_eq!(server.patch(&format!("{PODS}/a"), "merge", &json!({ "metadata": { "labels": { "a": "b" } } })).await.code, 200);
    assert_eq!(server.delete(&format!("{PODS}/b")).await.code, 200);
    assert_eq!(
        server.patch(&format!("{PODS}/a/status"), "merge", &json!({ "status": { "phase": "Succeeded" } })).await.code,
        200
    );
    until_used(&server, used("3", "2", "6")).await;
    server.clock.advance(62);
    until_used(&server, used("3", "1", "4")).await;
    assert_eq!(server.delete(&format!("{PODS}/c?gracePeriodSeconds=0")).await.code, 200);
    until_used(&server, used("2", "0", "0")).await;
}

#[tokio::test]
async fn the_status_follows_the_spec_and_its_scopes() {
    let server = TestServer::start().await.leading();
    server.post(PODS, &pod("a", "1")).await;
    add_quota(&server, json!({ "hard": { "pods": "5" }, "scopes": ["NotTerminating"] })).await;
    until_used(&server, json!({ "pods": "1" })).await;
    server.patch(QUOTA, "merge", &json!({ "spec": { "hard": { "pods": null, "cpu": "2" } } })).await;
    until_used(&server, json!({ "cpu": "1" })).await;
    server.patch(&format!("{PODS}/a"), "merge", &json!({ "spec": { "activeDeadlineSeconds": 9 } })).await;
    until_used(&server, json!({ "cpu": "0" })).await;
    assert_eq!(
        server.patch(&format!("{QUOTA}/status"), "merge", &json!({ "status": { "hard": { "cpu": "9" } } })).await.code,
        200
    );
    server.until(QUOTA, |quota| quota.at("status.hard.cpu") == "2").await;
}

#[tokio::test]
async fn a_custom_kind_counts_as_soon_as_it_is_defined() {
    let server = TestServer::start().await.leading();
    add_quota(&server, json!({ "hard": { "count/widgets.example.com": "1", "resourcequotas": "1" } })).await;
    until_used(&server, json!({ "resourcequotas": "1" })).await;
    server.define_widgets(json!({ "type": "object" }), &["v1"]).await;
    until_used(&server, json!({ "count/widgets.example.com": "0", "resourcequotas": "1" })).await;
    for (name, code) in [("a", 201), ("b", 403)] {
        let widget = json!({ "apiVersion": "example.com/v1", "kind": "Widget", "metadata": { "name": name } });
        assert_eq!(server.post("/apis/example.com/v1/namespaces/default/widgets", &widget).await.code, code);
    }
}

/// 64 clients create Secrets until they are refused. Returns how many each has created.
async fn fill(masters: &[(TestServer, Arc<MemberStore>); 2]) -> Vec<usize> {
    let client = async |client: usize| {
        for created in 0..1000 {
            let reply = masters[client % 2].0.post(SECRETS, &named(&format!("s{client}-{created}"))).await;
            if reply.code != 201 {
                assert!(reply.message().contains("exceeded quota"), "{}", reply.message());
                return created;
            }
        }
        panic!("the quota never refused a write");
    };
    join_all((0..64).map(client)).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn clients_of_two_servers_fill_a_quota_exactly() {
    let leader = TestServer::start().await.leading();
    let masters = [another_master(&leader).await, another_master(&leader).await];
    add_quota(&leader, json!({ "hard": { "secrets": "300" } })).await;
    let mut objects = leader.watch(&format!("{SECRETS}?watch=1")).await;
    let mut quota = leader.watch(&format!("{QUOTAS}?watch=1")).await;
    assert_eq!(quota.summary().await.0, "ADDED");
    assert_eq!(fill(&masters).await.iter().sum::<usize>(), 300);
    let transactions: u64 = masters.iter().map(|(_, store)| store.transactions.load(Ordering::Relaxed)).sum();
    assert!(transactions < 3 * 300, "{transactions} transactions: the writers of one server must not race with each other");
    for used in 1..=300 {
        let (object, quota) = (objects.next().await.expect("an event"), quota.next().await.expect("an event"));
        assert_eq!(object.at("object.metadata.resourceVersion"), quota.at("object.metadata.resourceVersion"));
        assert_eq!(quota.at("object.status.used.secrets").text(), used.to_string());
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_first_count_misses_no_concurrent_write() {
    let first = TestServer::start().await;
    let (leader, store) = another_master(&first).await;
    let masters = [(leader.leading(), store), another_master(&first).await];
    let mut quota = first.watch(&format!("{QUOTAS}?watch=1")).await;
    tokio::join!(fill(&masters), add_quota(&first, json!({ "hard": { "secrets": "1" } })));
    let mut used = Value::Null;
    while used.is_null() {
        used = quota.next().await.expect("an event").at("object.status.used.secrets").clone();
    }
    assert_eq!(used.text().max("1"), first.get(SECRETS).await.json()["items"].items().len().to_string());
}

#[tokio::test]
async fn a_server_whose_caches_are_behind_enforces_new_limits() {
    let leader = TestServer::start().await.leading();
    let (behind, store) = another_master(&leader).await;
    *store.watch_delay.lock() = Duration::from_millis(300);
    add_quota(&leader, json!({ "hard": { "secrets": "0" } })).await;
    assert_eq!(behind.post(SECRETS, &named("s")).await.code, 403);
    let range = json!({ "metadata": { "name": "r" }, "spec": { "limits": [{ "type": "Container", "max": { "cpu": "3" } }] } });
    assert_eq!(leader.post("/api/v1/namespaces/default/limitranges", &range).await.code, 201);
    assert_eq!(behind.post(PODS, &pod("a", "1")).await.json()["spec"]["containers"][0].at("resources.limits.cpu"), "3");
}

#[tokio::test]
async fn defaults_cannot_multiply_a_pod_without_bounds() {
    let server = TestServer::start().await;
    let defaults: Value = (0..5000).map(|number| (format!("example.com/r{number}"), "1")).collect();
    let range = json!({ "metadata": { "name": "r" }, "spec": { "limits": [{ "type": "Container", "default": defaults }] } });
    assert_eq!(server.post("/api/v1/namespaces/default/limitranges", &range).await.code, 201);
    let mut pod = named("p");
    (0..5000).for_each(|number| pod.push("spec.containers", json!({ "name": format!("c{number}"), "image": "i" })));
    assert!(server.post(PODS, &pod).await.message().contains("too large with the defaults"));
}

#[tokio::test]
async fn a_node_cannot_falsify_the_count_of_pods() {
    let server = TestServer::start().await.leading();
    server.post(PODS, &pod("a", "1")).await;
    let container = json!({ "name": "c", "resources": { "requests": { "pods": "500m", "memory": "-1", "cpu": "2" } } });
    let status = json!({ "status": { "containerStatuses": [container] } });
    assert_eq!(server.patch(&format!("{PODS}/a/status"), "merge", &status).await.code, 200);
    add_quota(&server, json!({ "hard": { "pods": "5", "cpu": "5", "memory": "5" } })).await;
    until_used(&server, json!({ "pods": "1", "cpu": "2", "memory": "0" })).await;
}

/// Otherwise a watch that resumes after the event of one quota would skip the events of the others.
#[tokio::test]
async fn quotas_that_one_write_charges_get_different_resource_versions() {
    let server = TestServer::start().await.leading();
    let names = ["a", "b", "c"];
    for name in names {
        server.post(QUOTAS, &json!({ "metadata": { "name": name }, "spec": { "hard": { "secrets": "5" } } })).await;
        server.until(&format!("{QUOTAS}/{name}"), |quota| quota.has("status.hard")).await;
    }
    let created = server.post(SECRETS, &named("s")).await.json();
    assert_eq!(server.get(&format!("{SECRETS}/s")).await.json(), created);
    let mut versions = std::collections::HashSet::new();
    for name in names {
        let quota = server.get(&format!("{QUOTAS}/{name}")).await.json();
        assert_eq!(quota.at("status.used.secrets"), "1");
        assert!(versions.insert(quota.at("metadata.resourceVersion").clone()), "{quota}");
    }
}

#[tokio::test]
async fn devices_count_once_as_an_extended_resource_however_they_are_requested() {
    const CLAIMS: &str = "/apis/resource.k8s.io/v1/namespaces/default/resourceclaims";
    let server = TestServer::start().await.leading();
    let amounts = |own: &str, implicit: &str| json!({ "requests.example.com/gpu": own, "requests.deviceclass.resource.kubernetes.io/gpus": implicit });
    let claim = |metadata: &Value| {
        let request = json!({ "name": "gpu", "exactly": { "deviceClassName": "gpus" } });
        json!({ "metadata": metadata, "spec": { "devices": { "requests": [request] } } })
    };
    add_quota(&server, json!({ "hard": amounts("2", "9") })).await;
    assert_eq!(server.post(CLAIMS, &claim(&json!({ "name": "own" }))).await.code, 201);
    until_used(&server, amounts("0", "1")).await;
    let class = json!({ "metadata": { "name": "gpus" }, "spec": { "extendedResourceName": "example.com/gpu" } });
    assert_eq!(server.post("/apis/resource.k8s.io/v1/deviceclasses", &class).await.code, 201);
    until_used(&server, amounts("1", "1")).await;

    let mut pod = pod("p", "1");
    pod["spec"]["containers"][0]["resources"]["limits"] = json!({ "example.com/gpu": "1" });
    let uid = server.post(PODS, &pod).await.json()["metadata"]["uid"].take();
    let refused = server.post(CLAIMS, &claim(&json!({ "name": "more" }))).await;
    assert!(refused.message().contains("exceeded quota: q, requested: requests.example.com/gpu=1"), "{}", refused.message());

    let owner = json!({ "apiVersion": "v1", "kind": "Pod", "name": "p", "uid": uid, "controller": true });
    let annotations = json!({ "resource.kubernetes.io/extended-resource-claim": "true" });
    let of_pod = claim(&json!({ "name": "of-pod", "annotations": annotations, "ownerReferences": [owner] })).to_string();
    server.grant_rules("ann", &["create resource.k8s.io resourceclaims"]).await;
    for (user, code) in [("ann", 403), ("system:kube-scheduler", 201)] {
        let headers = [("content-type", "application/json")];
        let reply = server.send_as(RequestContext::authenticated(user, []), Method::POST, CLAIMS, &headers, of_pod.clone()).await;
        assert_eq!(reply.code, code, "{user}: {}", reply.message());
    }
    assert_eq!(server.delete(&format!("{CLAIMS}/own")).await.code, 200);
    until_used(&server, amounts("1", "1")).await;
}
