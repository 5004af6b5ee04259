//! What the comparisons in `parity` leave out of server-side apply: messages, warnings, versions, races and sizes.

use futures::future::join_all;
use http::Method;
use serde_json::{Value, json};
use trireme_schema::{json::Json, managed::MANAGED_FIELDS};

use crate::support::{Reply, TestServer};

async fn apply(server: &TestServer, kind: &str, manager: &str, fields: &str) -> Reply {
    let path = format!("/api/v1/namespaces/default/{}s/a?fieldManager={manager}", kind.to_lowercase());
    let body = format!(r#"{{"apiVersion": "v1", "kind": "{kind}", "metadata": {{"name": "a"}}, {fields}}}"#);
    server.send(Method::PATCH, &path, &[("content-type", "application/apply-patch+yaml")], body).await
}

#[tokio::test]
async fn a_repeated_apply_writes_nothing_even_if_the_server_rewrites_its_fields() {
    let server = TestServer::start().await;
    let created = apply(&server, "Secret", "m", "stringData: {k: v}").await;
    server.clock.advance(5);
    let repeated = apply(&server, "Secret", "m", "stringData: {k: v, k: v}").await;
    assert_eq!((created.code, repeated.code, repeated.json()), (201, 200, created.json()));
    assert_eq!(repeated.headers["warning"], r#"299 - "line 1: key \"k\" already set in map""#);
}

#[tokio::test]
async fn conflicts_are_listed_by_manager() {
    let server = TestServer::start().await;
    apply(&server, "Service", "b", "spec: {ports: [{port: 443, name: a}, {port: 80, name: b}], selector: {k: v}}").await;
    server
        .patch("/api/v1/namespaces/default/services/a?fieldManager=a", "merge", &json!({ "spec": { "type": "NodePort" } }))
        .await;
    let other = "spec: {ports: [{port: 443, name: c}, {port: 80, name: d}], selector: {k: w}, type: ClusterIP}";
    let expected = r#"Apply failed with 4 conflicts: conflicts with "a" using v1:
- .spec.type
conflicts with "b":
- .spec.selector
- .spec.ports[port=80,protocol="TCP"].name
- .spec.ports[port=443,protocol="TCP"].name"#;
    assert_eq!(apply(&server, "Service", "c", other).await.message(), expected);
}

#[tokio::test]
async fn one_of_many_concurrent_appliers_creates_and_none_is_lost() {
    let server = &TestServer::start().await;
    let own_key =
        |number| async move { apply(server, "ConfigMap", &format!("m{number}"), &format!("data: {{k{number}: v}}")).await };
    assert_eq!(join_all((0..16).map(own_key)).await.iter().filter(|reply| reply.code == 201).count(), 1);
    let object = server.get("/api/v1/namespaces/default/configmaps/a").await.json();
    assert_eq!((object["data"].entries().count(), object.at(MANAGED_FIELDS).items().len()), (16, 16));
}

#[tokio::test]
async fn owners_that_do_not_fit_fail_an_apply_and_are_dropped_from_a_create() {
    let server = TestServer::start().await;
    let data: Value = (0..5000).map(|key| (format!("{key:0240}"), "")).collect();
    assert_eq!(apply(&server, "ConfigMap", "m", &format!(r#""data": {data}"#)).await.code, 413);
    let created =
        server.post("/api/v1/namespaces/default/configmaps", &json!({ "metadata": { "name": "a" }, "data": data })).await;
    assert_eq!((created.code, created.json().has(MANAGED_FIELDS)), (201, false));
}
