//! The webhooks of authentication and authorization.

use std::{sync::Arc, time::Duration};

use futures::{StreamExt, future::join_all, stream::FuturesUnordered};
use http::Method;
use http_body_util::BodyExt;
use parking_lot::Mutex;
use serde_json::{Value, json};
use trireme_apiserver::{KubeconfigWebhook, RequestContext, ReviewSettings, WatchedFiles};
use trireme_schema::json::Json;

use super::{file, self_review, server_with, token_review, user};
use crate::support::{
    CertificateAuthority,
    http::{respond, serve},
};

/// Starts a webhook, and returns the reviews that it gets. It fails if `decide` returns null, and hangs on tokens `slow…`.
async fn webhook(version: &str, decide: fn(&Value) -> Value) -> (ReviewSettings, Arc<Mutex<Vec<Value>>>) {
    let (ca, reviews) = (CertificateAuthority::new(), Arc::new(Mutex::new(Vec::new())));
    let shared = reviews.clone();
    let address = serve(Some(ca.server_config()), move |request| {
        let reviews = shared.clone();
        async move {
            assert_eq!((request.uri().path(), request.headers()["authorization"].to_str().unwrap()), ("/review", "Bearer own"));
            assert!(request.headers()["user-agent"].to_str().unwrap().starts_with("trireme/"));
            let body = request.into_body().collect().await.unwrap().to_bytes();
            let review: Value = serde_json::from_slice(&body).unwrap();
            reviews.lock().push(review.clone());
            match decide(&review["spec"]) {
                _ if review.at("spec.token").text().starts_with("slow") => std::future::pending().await,
                _ if review.at("spec.token") == "busy" => {
                    let mut busy = respond(429, "");
                    busy.headers_mut().insert("retry-after", "60".parse().unwrap());
                    busy
                }
                Value::Null => respond(500, body),
                status => respond(201, json!({ "status": status }).to_string()),
            }
        }
    })
    .await;
    let trusted = file(&ca.certificate);
    let kubeconfig = file(&format!(
        "current-context: w\ncontexts: [{{name: w, context: {{cluster: c, user: u}}}}]\nusers: [{{name: u, user: {{token: own}}}}]\n\
         clusters: [{{name: c, cluster: {{server: 'https://{address}/review', certificate-authority: {:?}}}}}]",
        trusted.path().file_name().unwrap(),
    ));
    let webhook = KubeconfigWebhook::load(kubeconfig.path(), &WatchedFiles::default()).unwrap();
    let [accepted_ttl, refused_ttl] = [300, 100].map(Duration::from_secs);
    (ReviewSettings { webhook, version: version.to_owned(), accepted_ttl, refused_ttl }, reviews)
}

fn check_token(spec: &Value) -> Value {
    let ann = json!({ "username": "ann", "uid": "1", "groups": null, "extra": { "a": ["b"] } });
    match spec["token"].text() {
        "good" => json!({ "authenticated": true, "user": ann }),
        "for-vault" => json!({ "authenticated": true, "user": ann, "audiences": ["vault"] }),
        "nameless" => json!({ "authenticated": true, "user": {} }),
        "crash" => Value::Null,
        token => json!({ "user": ann, "error": format!("{token} is unknown") }),
    }
}

#[tokio::test]
async fn the_webhook_is_asked_once_for_each_token_and_audience() {
    let (settings, reviews) = webhook("v1", check_token).await;
    let server = server_with(|config| config.authentication.webhook = Some(settings.into())).await;
    let ann = json!({ "username": "ann", "uid": "1", "groups": ["system:authenticated"], "extra": { "a": ["b"] } });
    assert_eq!(join_all((0..50).map(|_| user(&server, "good"))).await, vec![ann; 50]);
    let spec = json!({ "token": "good", "audiences": ["api"] });
    assert_eq!(*reviews.lock(), [json!({ "apiVersion": "authentication.k8s.io/v1", "kind": "TokenReview", "spec": spec })]);
    // A failure is not cached. It is retried twice, unless the webhook asks for a longer pause than a call may take.
    for (token, calls) in
        [("s3cret", 1), ("for-vault", 1), ("nameless", 1), ("crash", 6), ("busy", 2), (&"long".repeat(20_000), 0)]
    {
        reviews.lock().clear();
        assert!(user(&server, token).await.is_null(), "{token:.9}");
        assert!(!token_review(&server, token, &[]).await.to_string().contains(token), "{token:.9}");
        assert_eq!(reviews.lock().len(), calls, "{token:.9}");
    }
    assert_eq!(token_review(&server, "for-vault", &["x", "vault"]).await["audiences"], json!(["vault"]));
    assert!(!token_review(&server, "good", &["vault"]).await.has("authenticated"));
}

#[tokio::test]
async fn a_flood_of_unknown_tokens_is_cut_off_and_known_tokens_pass_it() {
    let (settings, reviews) = webhook("v1", check_token).await;
    let server = server_with(|config| config.authentication.webhook = Some(settings.into())).await;
    assert!(user(&server, "good").await.is_object());
    let tokens: Vec<String> = (0..1000).map(|number| format!("slow{number}")).collect();
    let mut flood: FuturesUnordered<_> = tokens.iter().map(|token| self_review(&server, token)).collect();
    for _ in 0..700 {
        assert_eq!(flood.next().await.unwrap().code, 429);
    }
    server.clock.advance(300);
    assert!(user(&server, "good").await.is_object());
    assert_eq!(reviews.lock().iter().filter(|review| review.at("spec.token") == "good").count(), 2);
    assert!(reviews.lock().len() <= 2 + 32);
}

#[tokio::test]
async fn the_webhook_decides_what_no_role_allows() {
    let (settings, reviews) = webhook("v1beta1", |spec| match spec.at("resourceAttributes.resource").text() {
        "pods" => json!({ "allowed": spec["user"] == "ann" }),
        "nodes" => json!({ "allowed": true, "denied": true }),
        "services" => Value::Null,
        _ => json!({ "reason": "ask Bob" }),
    })
    .await;
    let server = server_with(|config| config.authorization_webhook = Some(settings.into())).await;
    let get = |user, path| server.send_as(RequestContext::authenticated(user, []), Method::GET, path, &[], "");
    // The seconds that pass first, the request, its code, and the calls that it causes.
    for (seconds, user, path, code, calls) in [
        (0, "ann", "/api/v1/pods", 200, 1),
        (0, "bob", "/api/v1/pods", 403, 1),
        (0, "bob", "/api/v1/pods", 403, 0),
        (0, "bob", "/api", 200, 0),
        (100, "bob", "/api/v1/pods", 403, 1),
        (0, "ann", "/api/v1/pods", 200, 0),
        (200, "ann", "/api/v1/pods", 200, 1),
        (0, "ann", "/api/v1/nodes", 403, 1),
        (0, "ann", "/api/v1/services", 500, 3),
        (0, "ann", "/api/v1/pods?labelSelector=a,b%3E1&fieldSelector=spec.nodeName!=n", 200, 1),
    ] {
        server.clock.advance(seconds);
        reviews.lock().clear();
        let reply = get(user, path).await;
        assert_eq!((reply.code, reviews.lock().len()), (code, calls), "{user} {path}");
    }
    let asked = json!({ "verb": "list", "version": "v1", "resource": "pods",
        "labelSelector": { "requirements": [{ "key": "a", "operator": "Exists" }] },
        "fieldSelector": { "requirements": [{ "key": "spec.nodeName", "operator": "NotIn", "values": ["n"] }] } });
    assert_eq!(
        reviews.lock()[0]["spec"],
        json!({ "user": "ann", "group": ["system:authenticated"], "resourceAttributes": asked })
    );
    assert_eq!(get("ann", "/metrics").await.message(), "forbidden: User \"ann\" cannot get path \"/metrics\": ask Bob");
}
