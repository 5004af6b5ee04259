//! How people prove who they are, and the authorization webhook.

mod bootstrap_tokens;
mod clients;
mod oidc;
mod provider;
mod static_tokens;
mod webhooks;

use http::Method;
use serde_json::{Value, json};
use tempfile::NamedTempFile;
use trireme_apiserver::{RequestContext, SecurityConfig};

use crate::support::{Reply, TestServer, empty_store};

async fn server_with(configure: impl FnOnce(&mut SecurityConfig)) -> TestServer {
    TestServer::configured(empty_store(), |config| {
        config.security.api_audiences = vec!["api".to_owned()];
        configure(&mut config.security);
    })
    .await
}

fn file(content: &str) -> NamedTempFile {
    let file = NamedTempFile::new().expect("a file");
    std::fs::write(&file, content).expect("a file");
    file
}

async fn self_review(server: &TestServer, token: &str) -> Reply {
    let headers = [("authorization", &*format!("Bearer {token}")), ("content-type", "application/json")];
    server
        .send_as(RequestContext::anonymous(), Method::POST, "/apis/authentication.k8s.io/v1/selfsubjectreviews", &headers, "{}")
        .await
}

/// The user of a request with this token. Null after a 401, which must not say why.
async fn user(server: &TestServer, token: &str) -> Value {
    let reply = self_review(server, token).await;
    if reply.code != 201 {
        let expected = json!({ "kind": "Status", "apiVersion": "v1", "metadata": {}, "status": "Failure",
            "message": "Unauthorized", "reason": "Unauthorized", "code": 401 });
        assert_eq!((reply.code, reply.json()), (401, expected));
    }
    reply.json()["status"]["userInfo"].clone()
}

async fn token_review(server: &TestServer, token: &str, audiences: &[&str]) -> Value {
    let review = json!({ "spec": { "token": token, "audiences": audiences } });
    server.post("/apis/authentication.k8s.io/v1/tokenreviews", &review).await.json()["status"].take()
}

/// Replaces fields of an object. Null removes one.
fn changed(mut object: Value, changes: &Value) -> Value {
    let fields = object.as_object_mut().expect("an object");
    fields.extend(changes.as_object().expect("an object").clone());
    fields.retain(|_, value| !value.is_null());
    object
}
