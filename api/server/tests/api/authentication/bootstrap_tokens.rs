//! Bootstrap tokens, their cleaner, and the signatures in `cluster-info`.

use serde_json::{Value, json};
use trireme_primitives::clock::Clock;

use super::{changed, server_with, user};
use crate::support::TestServer;

const SECRETS: &str = "/api/v1/namespaces/kube-system/secrets";
const TYPE: &str = "bootstrap.kubernetes.io/token";
const TOKEN: &str = "abc123.0123456789abcdef";

async fn replace_secret(server: &TestServer, of_type: &str, changes: &Value) {
    let data = json!({ "token-id": "abc123", "token-secret": "0123456789abcdef", "usage-bootstrap-authentication": "true" });
    let secret =
        json!({ "metadata": { "name": "bootstrap-token-abc123" }, "type": of_type, "stringData": changed(data, changes) });
    server.delete(SECRETS).await;
    assert_eq!(server.post(SECRETS, &secret).await.code, 201);
    // A list waits for the cache.
    server.get(SECRETS).await;
}

#[tokio::test]
async fn a_token_is_valid_only_while_its_secret_is() {
    let server = server_with(|config| config.authentication.bootstrap_tokens = Some(Default::default())).await;
    replace_secret(&server, TYPE, &json!({ "auth-extra-groups": "system:bootstrappers:a" })).await;
    let groups = ["system:bootstrappers", "system:bootstrappers:a", "system:authenticated"];
    assert_eq!(user(&server, TOKEN).await, json!({ "username": "system:bootstrap:abc123", "groups": groups }));
    assert!(user(&TestServer::over(server.store.clone()).await, TOKEN).await.is_null(), "they are off by default");
    for (of_type, changes) in [
        ("Opaque", json!({})),
        (TYPE, json!({ "token-secret": "0123456789abcdee" })),
        (TYPE, json!({ "token-id": "abc124" })),
        (TYPE, json!({ "usage-bootstrap-authentication": null })),
        (TYPE, json!({ "expiration": "2020-01-01T00:00:00Z" })),
        (TYPE, json!({ "expiration": "tomorrow" })),
        (TYPE, json!({ "auth-extra-groups": "system:bootstrappers:a,system:masters" })),
    ] {
        replace_secret(&server, of_type, &changes).await;
        assert!(user(&server, TOKEN).await.is_null(), "{of_type} {changes}");
    }
}

#[tokio::test]
async fn a_token_signs_cluster_info_until_it_expires() {
    const MAPS: &str = "/api/v1/namespaces/kube-public/configmaps";
    let server = server_with(|config| config.authentication.bootstrap_tokens = Some(Default::default())).await;
    let expiration = server.clock.now() + jiff::SignedDuration::from_hours(1);
    server.post(MAPS, &json!({ "metadata": { "name": "cluster-info" }, "data": { "kubeconfig": "clusters: []" } })).await;
    replace_secret(&server, TYPE, &json!({ "usage-bootstrap-signing": "true", "expiration": expiration })).await;
    let (server, info) = (server.leading(), format!("{MAPS}/cluster-info"));
    let signature = "eyJhbGciOiJIUzI1NiIsImtpZCI6ImFiYzEyMyJ9..axaG7DYWe-9QFfhlWsR88WTqkl8YEAkt7k-25SyEn_I";
    server.until(&info, |info| info["data"]["jws-kubeconfig-abc123"] == signature).await;
    assert!(user(&server, TOKEN).await.is_object());

    server.clock.advance(3600);
    assert!(user(&server, TOKEN).await.is_null());
    server.until(SECRETS, |list| list["items"] == json!([])).await;
    server.until(&info, |info| info["data"] == json!({ "kubeconfig": "clusters: []" })).await;
}
