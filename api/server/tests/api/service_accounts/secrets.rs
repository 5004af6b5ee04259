//! Tokens in Secrets, which do not expire.

use base64::{Engine, prelude::BASE64_STANDARD};
use serde_json::{Value, json};
use trireme_schema::json::Json;

use super::steps::{ACCOUNT, DAY_SECONDS, accepts, create, review, start, still_accepts};
use crate::support::TestServer;

const SECRET: &str = "/api/v1/namespaces/default/secrets/token";

fn secret(account: &str, uid: &str) -> Value {
    let annotations = json!({ "kubernetes.io/service-account.name": account, "kubernetes.io/service-account.uid": uid });
    json!({ "type": "kubernetes.io/service-account-token", "metadata": { "annotations": annotations } })
}

async fn entry(server: &TestServer, key: &str) -> String {
    server.until(SECRET, |secret| secret["data"][key].is_string()).await;
    String::from_utf8(BASE64_STANDARD.decode(server.get(SECRET).await.json()["data"][key].text()).unwrap()).unwrap()
}

#[tokio::test]
async fn a_token_is_valid_as_long_as_its_secret_holds_it() {
    let server = start(|security| security.service_accounts.root_ca = Some("PEM".to_owned())).await.leading();
    server.patch(ACCOUNT, "merge", &json!({ "secrets": [{ "name": "token" }, { "name": "other" }] })).await;
    create(&server, SECRET, secret("robot", "")).await;
    let first = entry(&server, "token").await;
    assert_eq!([entry(&server, "ca.crt").await, entry(&server, "namespace").await], ["PEM", "default"]);
    server.clock.advance(1000 * DAY_SECONDS);
    assert_eq!(review(&server, &first, &[]).await.at("user.username"), "system:serviceaccount:default:robot");
    assert!(!review(&server, &first, &["vault"]).await["authenticated"].flag());

    for since in [Some("2026-01-01"), None] {
        server
            .patch(SECRET, "merge", &json!({ "metadata": { "labels": { "kubernetes.io/legacy-token-invalid-since": since } } }))
            .await;
        assert_eq!(still_accepts(&server, &first).await, since.is_none());
    }
    server.patch(SECRET, "merge", &json!({ "data": { "token": null } })).await;
    let second = entry(&server, "token").await;
    assert!(accepts(&server, &second).await && !accepts(&server, &first).await);
    server.delete(SECRET).await;
    assert!(!still_accepts(&server, &second).await);
    server.until(ACCOUNT, |account| account["secrets"] == json!([{ "name": "other" }])).await;
}

#[tokio::test]
async fn a_secret_without_its_account_is_deleted() {
    let server = start(|_| {}).await.leading();
    let (mut opaque, other) = (secret("missing", ""), format!("{SECRET}-of-another-type"));
    opaque.set("type", "Opaque");
    create(&server, &other, opaque).await;
    for orphan in [secret("missing", ""), secret("robot", "of-an-earlier-robot")] {
        create(&server, SECRET, orphan).await;
        server.until(SECRET, |response| response["code"] == 404).await;
    }
    create(&server, SECRET, secret("robot", "")).await;
    entry(&server, "token").await;
    server.delete(ACCOUNT).await;
    server.until(SECRET, |response| response["code"] == 404).await;
    assert_eq!(server.get(&other).await.code, 200);
}
