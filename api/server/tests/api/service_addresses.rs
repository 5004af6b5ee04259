//! IPAddress objects and ServiceCIDRs.

use std::collections::BTreeSet;

use futures::future::join_all;
use serde_json::{Value, json};
use trireme_apiserver::RequestContext;
use trireme_schema::json::Json;

use crate::support::{Reply, TestServer};

const SERVICES: &str = "/api/v1/namespaces/default/services";
const ADDRESSES: &str = "/apis/networking.k8s.io/v1/ipaddresses";
const RANGES: &str = "/apis/networking.k8s.io/v1/servicecidrs";

/// An empty address asks for any.
async fn create_service(server: &TestServer, address: &str) -> Reply {
    let spec = json!({ "clusterIP": address, "ports": [{ "port": 80 }] });
    server.post(SERVICES, &json!({ "metadata": { "generateName": "a-" }, "spec": spec })).await
}

async fn delete_service(server: &TestServer, service: &Value) {
    assert_eq!(server.delete(&format!("{SERVICES}/{}", service.at("metadata.name").text())).await.code, 200);
}

async fn create_address(server: &TestServer, address: &str, manager: &str) {
    let metadata = json!({ "name": address, "labels": { "ipaddress.kubernetes.io/managed-by": manager } });
    let object = json!({ "metadata": metadata, "spec": { "parentRef": { "resource": "services", "name": "other" } } });
    assert_eq!(server.post(ADDRESSES, &object).await.code, 201);
}

async fn wait_until_ready_is(server: &TestServer, name: &str, status: &str) {
    let mut watch = server.watch(&format!("{RANGES}?watch=true&fieldSelector=metadata.name={name}")).await;
    while watch.next().await.expect("an event").at("object.status.conditions")[0]["status"] != status {}
}

#[tokio::test]
async fn an_address_object_is_written_and_removed_with_its_service() {
    let server = TestServer::start().await;
    let service = create_service(&server, "").await.json();
    let path = format!("{ADDRESSES}/{}", service.at("spec.clusterIP").text());
    let address = server.get(&path).await.json();
    assert_eq!(address.at("spec.parentRef.name"), service.at("metadata.name"));
    assert_eq!(address.at("metadata.resourceVersion"), service.at("metadata.resourceVersion"), "one transaction");
    delete_service(&server, &service).await;
    assert_eq!(server.get(&path).await.code, 404);
}

/// Without its object, an allocation is also exactly what an earlier version has stored.
#[tokio::test]
async fn an_address_without_its_object_stays_allocated() {
    let server = TestServer::with_service_cidrs("10.0.0.0/30").await;
    assert_eq!(create_service(&server, "").await.json().at("spec.clusterIP"), "10.0.0.2");
    assert_eq!(server.delete(ADDRESSES).await.code, 200);
    assert!(create_service(&server, "10.0.0.2").await.message().ends_with("provided IP is already allocated"));
    assert!(create_service(&server, "").await.message().ends_with("range is full"));
}

#[tokio::test]
async fn the_leader_repairs_address_objects() {
    let server = TestServer::start().await;
    assert_eq!(server.delete(ADDRESSES).await.code, 200);
    for (address, manager) in [("10.96.0.10", "user"), ("10.96.0.11", "user"), ("10.96.0.12", "ipallocator.k8s.io")] {
        create_address(&server, address, manager).await;
    }
    server.api.bootstrap(&RequestContext::master("bootstrap"), &[]).await.expect("a repair");
    let list = server.get(ADDRESSES).await.json();
    let owners = list["items"].items().iter().map(|item| [item.at("metadata.name"), item.at("spec.parentRef.name")]);
    assert_eq!(owners.collect::<Vec<_>>(), [["10.96.0.1", "kubernetes"], ["10.96.0.10", "kube-dns"], ["10.96.0.11", "other"]]);
}

#[tokio::test]
async fn concurrent_services_get_each_free_address_once() {
    let server = TestServer::with_service_cidrs("10.0.0.0/29").await;
    create_address(&server, "10.0.0.3", "user").await;
    let replies = join_all((0..10).map(|_| create_service(&server, ""))).await;
    let created: Vec<Value> = replies.iter().filter(|reply| reply.code == 201).map(Reply::json).collect();
    let addresses: BTreeSet<&str> = created.iter().map(|service| service.at("spec.clusterIP").text()).collect();
    assert_eq!((created.len(), addresses), (4, ["10.0.0.2", "10.0.0.4", "10.0.0.5", "10.0.0.6"].into()));
}

#[tokio::test]
async fn the_default_range_is_ready_and_can_get_a_second_family() {
    let store = TestServer::start().await.store.clone();
    let ranges = "10.96.0.0/12,fd00::/112".parse().expect("two ranges");
    let server = TestServer::configured(store, |config| config.service_cidrs = ranges).await.leading();
    wait_until_ready_is(&server, "kubernetes", "True").await;
    let range = server.get(&format!("{RANGES}/kubernetes/status")).await.json();
    assert_eq!(range["spec"], json!({ "cidrs": ["10.96.0.0/12", "fd00::/112"] }));
}

#[tokio::test]
async fn a_further_range_is_used_and_stays_until_its_services_are_gone() {
    let server = TestServer::with_service_cidrs("10.0.0.0/30").await.leading();
    let range = json!({ "metadata": { "name": "more" }, "spec": { "cidrs": ["192.0.2.0/24"] } });
    assert_eq!(server.post(RANGES, &range).await.code, 201);
    wait_until_ready_is(&server, "more", "True").await;
    assert_eq!(create_service(&server, "10.0.0.2").await.code, 201);
    let service = create_service(&server, "").await.json();
    assert!(service.at("spec.clusterIP").text().starts_with("192.0.2."), "{service}");

    server.delete(&format!("{RANGES}/more")).await;
    wait_until_ready_is(&server, "more", "False").await;
    assert_eq!(create_service(&server, "192.0.2.1").await.code, 422);
    let mut watch = server.watch(&format!("{RANGES}?watch=true&fieldSelector=metadata.name=more")).await;
    assert_eq!(watch.summary().await.0, "ADDED");
    delete_service(&server, &service).await;
    assert_eq!(watch.summary().await.0, "DELETED");
}
