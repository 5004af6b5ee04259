//! What a requested token says, and when it is refused.

use std::sync::atomic::Ordering;

use base64::{Engine, prelude::BASE64_URL_SAFE_NO_PAD};
use serde_json::{Value, json};
use trireme_schema::json::Json;
use trireme_storage::store::Store;

use super::steps::{ACCOUNT, DAY_SECONDS, ISSUER, accepts, create, decode, issue, review, second_master, start, still_accepts};

const POD: &str = "/api/v1/namespaces/default/pods/x";
const NODE: &str = "/api/v1/nodes/x";

fn pod() -> Value {
    json!({ "spec": { "serviceAccountName": "robot", "nodeName": "x", "containers": [{ "name": "c", "image": "i" }] } })
}

fn bound_to(kind: &str) -> Value {
    json!({ "boundObjectRef": { "kind": kind, "name": "x" }, "expirationSeconds": 3607 })
}

#[tokio::test]
async fn the_token_of_a_pod_names_its_account_pod_and_node() {
    let server = start(|_| {}).await;
    let objects = [server.get(ACCOUNT).await.json(), create(&server, POD, pod()).await, create(&server, NODE, json!({})).await];
    let [account, pod, node] = objects.each_ref().map(|object| object.at("metadata.uid"));
    let token = issue(&server, bound_to("Pod")).await;
    let [_, claims] = decode(&token);
    let (name, now, id) = ("system:serviceaccount:default:robot", claims["iat"].int(), claims["jti"].text());
    let expected = json!({
        "iss": ISSUER, "aud": [ISSUER], "sub": name, "jti": id, "iat": now, "nbf": now, "exp": now + 365 * DAY_SECONDS,
        "kubernetes.io": {
            "namespace": "default", "serviceaccount": { "name": "robot", "uid": account }, "warnafter": now + 3607,
            "pod": { "name": "x", "uid": pod }, "node": { "name": "x", "uid": node },
        },
    });
    assert_eq!(claims, expected);
    let user = json!({
        "username": name, "uid": account,
        "groups": ["system:serviceaccounts", "system:serviceaccounts:default", "system:authenticated"],
        "extra": {
            "authentication.kubernetes.io/credential-id": [format!("JTI={id}")],
            "authentication.kubernetes.io/pod-name": ["x"], "authentication.kubernetes.io/pod-uid": [pod],
            "authentication.kubernetes.io/node-name": ["x"], "authentication.kubernetes.io/node-uid": [node],
        },
    });
    assert_eq!(review(&server, &token, &[]).await, json!({ "authenticated": true, "audiences": [ISSUER], "user": user }));

    server.delete(NODE).await;
    server.delete(POD).await;
    assert!(still_accepts(&server, &token).await, "a pod needs its token while it stops");
    server.clock.advance(30 + 61);
    assert!(!accepts(&server, &token).await, "a minute after the grace period");
}

#[tokio::test]
async fn forged_and_foreign_tokens_are_refused() {
    let (server, other_cluster) = tokio::join!(start(|_| {}), start(|_| {}));
    let (token, foreign) = (issue(&server, json!({})).await, issue(&other_cluster, json!({})).await);
    assert!(accepts(&server, &token).await);
    let ([header, claims], signature) = (decode(&token), token.rsplit('.').next().unwrap());
    let changed = |path: &str, value: Value, signature: &str| {
        let mut parts = json!({ "header": header, "claims": claims });
        parts.set(path, value);
        let [header, claims] = ["header", "claims"].map(|part| BASE64_URL_SAFE_NO_PAD.encode(parts[part].to_string()));
        format!("{header}.{claims}.{signature}")
    };
    assert_eq!(changed("header.alg", json!("ES256"), signature), token);
    for (what, forged) in [
        ("a later expiry", changed("claims.exp", json!(claims["exp"].int() + 1), signature)),
        ("the issuer of Secrets", changed("claims.iss", json!("kubernetes/serviceaccount"), signature)),
        ("no algorithm", changed("header.alg", json!("none"), "")),
        ("a symmetric algorithm", changed("header.alg", json!("HS256"), signature)),
        ("no key", changed("header.kid", Value::Null, signature)),
        ("a path as the key", changed("header.kid", json!("../core/namespaces/default"), signature)),
        ("a long key", changed("header.kid", json!("k".repeat(40_000)), signature)),
        ("a signature of zeros", token.replace(signature, &"A".repeat(signature.len()))),
        ("another cluster's token", foreign),
        ("another audience", issue(&server, json!({ "audiences": ["vault"] })).await),
        ("a signed token that is too long", issue(&server, json!({ "audiences": [ISSUER, "a".repeat(100_000)] })).await),
    ] {
        // The second attempt finds what the first has left in a cache.
        assert!(!accepts(&server, &forged).await && !accepts(&server, &forged).await, "{what}");
    }
}

#[tokio::test]
async fn a_token_is_valid_only_for_its_audiences_and_its_time() {
    let server = start(|security| security.service_accounts.lifetime_limit_seconds = Some(7200)).await;
    let token = issue(&server, json!({ "audiences": ["a", "b"], "expirationSeconds": DAY_SECONDS })).await;
    assert_eq!(review(&server, &token, &["c", "b"]).await["audiences"], json!(["b"]));
    for (seconds_later, audience, error) in [
        (0, "c", Some(r#"token audiences ["a" "b"] is invalid for the target audiences ["c"]"#)),
        (-120, "a", Some("service account token is not valid yet")),
        (120 + 7200, "a", None),
        (61, "a", Some("service account token has expired")),
    ] {
        server.clock.advance(seconds_later);
        let expected = error.map(|error| format!("[invalid bearer token, {error}]"));
        assert_eq!(review(&server, &token, &[audience]).await["error"], json!(expected));
    }
}

#[tokio::test]
async fn a_token_works_on_every_master_at_once_and_ends_with_its_objects() {
    let server = start(|_| {}).await;
    let (second, second_store) = second_master(&server).await;
    *second_store.stopped_at.lock() = Some(server.store.revision());
    let unbound = issue(&server, json!({})).await;
    assert!(accepts(&second, &unbound).await, "the second master has not seen the key yet");
    let barriers = second_store.barriers.load(Ordering::Relaxed);
    second.clock.advance(1);
    assert!(accepts(&second, &unbound).await);
    assert_eq!(second_store.barriers.load(Ordering::Relaxed), barriers, "a valid token needs no other master");

    for (kind, path, object) in
        [("Pod", POD, pod()), ("Node", NODE, json!({})), ("Secret", "/api/v1/namespaces/default/secrets/x", json!({}))]
    {
        create(&server, path, object.clone()).await;
        let token = issue(&server, bound_to(kind)).await;
        assert!(accepts(&second, &token).await, "a new {kind}");
        server.delete(&format!("{path}?gracePeriodSeconds=0")).await;
        assert!(!still_accepts(&second, &token).await, "a deleted {kind}");
        create(&server, path, object).await;
        assert!(!still_accepts(&second, &token).await, "another {kind} of the same name");
    }
    server.delete(ACCOUNT).await;
    assert!(!still_accepts(&second, &unbound).await);
    create(&server, ACCOUNT, json!({})).await;
    assert!(!still_accepts(&second, &unbound).await);
}

#[tokio::test]
async fn a_change_of_an_account_applies_to_the_next_pod_on_every_master() {
    let server = start(|_| {}).await;
    let (second, _) = second_master(&server).await;
    server.patch(ACCOUNT, "merge", &json!({ "automountServiceAccountToken": false })).await;
    assert!(!create(&second, POD, pod()).await.has("spec.volumes"));
}
