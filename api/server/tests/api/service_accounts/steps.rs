//! What the tests of tokens share.

use std::{sync::Arc, time::Duration};

use base64::{Engine, prelude::BASE64_URL_SAFE_NO_PAD};
use http::Method;
use serde_json::{Value, json};
use trireme_apiserver::{RequestContext, SecurityConfig};
use trireme_schema::json::Json;

use crate::support::{TestServer, empty_store, store::MemberStore};

pub const ISSUER: &str = "https://kubernetes.default.svc.cluster.local";
pub const ACCOUNT: &str = "/api/v1/namespaces/default/serviceaccounts/robot";
pub const DAY_SECONDS: i64 = 24 * 3600;

/// A server with the account `robot`.
pub async fn start(configure: impl FnOnce(&mut SecurityConfig)) -> TestServer {
    let server = TestServer::configured(empty_store(), |config| configure(&mut config.security)).await;
    create(&server, ACCOUNT, json!({})).await;
    server
}

/// Another master of the same cluster, whose caches are slow.
pub async fn second_master(first: &TestServer) -> (TestServer, Arc<MemberStore>) {
    let store = MemberStore::new(first.store.clone(), Duration::ZERO);
    let server = TestServer::with_wrapper(first.store.clone(), store.clone()).await;
    *store.watch_delay.lock() = Duration::from_millis(30);
    (server, store)
}

pub async fn create(server: &TestServer, path: &str, mut object: Value) -> Value {
    let (collection, name) = path.rsplit_once('/').unwrap();
    object.set("metadata.name", name);
    let created = server.post(collection, &object).await;
    assert_eq!(created.code, 201, "{}", created.message());
    created.json()
}

pub async fn issue(server: &TestServer, spec: Value) -> String {
    let response = server.post(&format!("{ACCOUNT}/token"), &json!({ "spec": spec })).await;
    assert_eq!(response.code, 201, "{}", response.message());
    response.json().at("status.token").text().to_owned()
}

pub async fn accepts(server: &TestServer, token: &str) -> bool {
    let header = format!("Bearer {token}");
    let response = server.send_as(RequestContext::anonymous(), Method::GET, "/api", &[("authorization", &header)], "").await;
    assert!(response.code == 200 || (response.code, response.message().as_str()) == (401, "Unauthorized"), "{}", response.json());
    response.code == 200
}

/// The same, once the server's caches have all earlier writes.
pub async fn still_accepts(server: &TestServer, token: &str) -> bool {
    server.get("/api/v1/nodes").await;
    accepts(server, token).await
}

pub async fn review(server: &TestServer, token: &str, audiences: &[&str]) -> Value {
    let review = json!({ "spec": { "token": token, "audiences": audiences } });
    server.post("/apis/authentication.k8s.io/v1/tokenreviews", &review).await.json()["status"].take()
}

/// The header and the claims.
pub fn decode(token: &str) -> [Value; 2] {
    [0, 1]
        .map(|part| serde_json::from_slice(&BASE64_URL_SAFE_NO_PAD.decode(token.split('.').nth(part).unwrap()).unwrap()).unwrap())
}
