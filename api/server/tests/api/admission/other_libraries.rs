//! Webhooks that work with kube-apiserver because of how Go calls them and reads their responses.

use serde_json::json;

use super::{MAPS, named, register};
use crate::support::{TestServer, webhook::Webhook};

#[tokio::test]
async fn a_webhook_is_called_and_read_as_by_go() {
    let server = TestServer::start().await;
    let webhook = Webhook::start().await;
    register(&server, "mutating", "configmaps", webhook.entry("a", "x/..//redirect/lenient/")).await;
    let created = server.post(MAPS, &named("a")).await;
    assert_eq!(created.json()["data"], json!({ "a": "\u{fffd}" }), "{}", created.message());
    let urls: Vec<_> = webhook.reviews.lock().iter().map(|call| call["url"].clone()).collect();
    assert_eq!(urls, ["/redirect/lenient?timeout=10s", "/lenient"]);
}

#[tokio::test]
async fn a_webhook_is_asked_before_a_resource_version_is_refused() {
    let server = TestServer::start().await;
    let webhook = Webhook::start().await;
    register(&server, "validating", "configmaps", webhook.entry("a", "deny/invalid")).await;
    let refused = server.post(MAPS, &json!({ "metadata": { "name": "a", "resourceVersion": "5" } })).await;
    assert!(refused.message().ends_with("not today"), "{}", refused.message());
}
