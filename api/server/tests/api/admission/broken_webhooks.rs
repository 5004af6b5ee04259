//! A broken webhook fails its own requests, and no others.

use futures::future::join_all;
use http::Method;
use serde_json::json;
use trireme_apiserver::RequestContext;
use trireme_schema::json::Json;

use super::{MAPS, named, register};
use crate::support::{TestServer, webhook::Webhook};

#[tokio::test]
async fn each_fault_is_an_internal_error_and_the_configuration_can_be_deleted() {
    let (server, webhook, stranger) = (TestServer::start().await, Webhook::start().await, Webhook::start().await);
    for (phase, (path, bundle, cause)) in ["mutating", "validating"].iter().cycle().zip([
        ("hang", &webhook.bundle, "context deadline exceeded"),
        ("garbage", &webhook.bundle, "expected value"),
        ("huge", &webhook.bundle, "length limit exceeded"),
        ("broken", &webhook.bundle, "out of order"),
        ("wrong-uid", &webhook.bundle, "expected response.uid"),
        ("redirect/loop", &webhook.bundle, "stopped after 10 redirects"),
        ("redirect/http", &webhook.bundle, "not an https URL"),
        ("allow", &stranger.bundle, "x509: certificate signed by unknown authority"),
    ]) {
        let mut entry = webhook.entry("a", path);
        entry.set("clientConfig.caBundle", bundle.as_str());
        entry.set("timeoutSeconds", if path == "hang" { 1 } else { 30 });
        let configuration = register(&server, phase, "*/*", entry).await;
        let object = named(&path.replace('/', "-"));
        let refused = server.post(MAPS, &object).await;
        let message = refused.message();
        assert_eq!(refused.code, 500, "{message}");
        assert!(
            message.starts_with(r#"Internal error occurred: failed calling webhook "a.example.com": "#)
                && message.contains(cause),
            "{message}"
        );
        assert_eq!(server.delete(&configuration).await.code, 200);
        assert_eq!(server.post(MAPS, &object).await.code, 201);
    }
    let metrics = server.api.metrics_text();
    assert!(
        metrics
            .contains(r#"apiserver_admission_webhook_rejection_count{error_type="calling_webhook_error",name="a.example.com""#)
    );
}

#[tokio::test]
async fn a_webhook_that_hangs_holds_up_nothing_else() {
    let (server, webhook) = (TestServer::start().await, Webhook::start().await);
    server.grant_rules("ann", &["create,patch core configmaps,secrets"]).await;
    server.post(MAPS, &named("a")).await;
    let mut entry = webhook.entry("a", "hang");
    entry.set("timeoutSeconds", 30);
    entry.set("matchConditions", json!([{ "name": "ann", "expression": "request.userInfo.username == 'ann'" }]));
    register(&server, "mutating", "configmaps", entry).await;

    let (ann, path) = (RequestContext::authenticated("ann", []), format!("{MAPS}/a"));
    let headers = [("content-type", "application/json-patch+json")];
    let patch = r#"[{"op":"add","path":"/data","value":{"by":"ann"}}]"#;
    // More than her seats, and than the threads for heavy work. All are for one object.
    let hanging = join_all((0..50).map(|_| server.send_as(ann.clone(), Method::PATCH, &path, &headers, patch)));
    let others = async {
        while webhook.reviews.lock().len() < 50 {
            server.get("/apis").await;
            tokio::time::sleep(std::time::Duration::from_millis(20)).await;
        }
        let secrets = "/api/v1/namespaces/default/secrets";
        let own = server
            .send_as(ann.clone(), Method::POST, secrets, &[("content-type", "application/yaml")], "metadata: {name: a}")
            .await;
        (own.code, server.patch(&path, "merge", &json!({ "data": { "by": "admin" } })).await.code)
    };
    tokio::select! {
        _ = hanging => panic!("the others have waited for the webhook"),
        codes = others => assert_eq!(codes, (201, 200)),
    }
}
