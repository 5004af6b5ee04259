//! An admission webhook whose path says what it answers.

use std::{net::SocketAddr, sync::Arc};

use base64::{Engine, engine::general_purpose::STANDARD};
use http::Request;
use http_body_util::BodyExt;
use hyper::body::Incoming;
use parking_lot::Mutex;
use serde_json::{Value, json};
use trireme_schema::json::Json;

use super::{
    CertificateAuthority,
    http::{MockResponse, respond, serve},
};

pub struct Webhook {
    pub address: SocketAddr,
    pub bundle: String,
    /// What it has got, each with its URL.
    pub reviews: Arc<Mutex<Vec<Value>>>,
}

impl Webhook {
    pub async fn start() -> Self {
        let (ca, reviews) = (CertificateAuthority::new(), Arc::<Mutex<Vec<Value>>>::default());
        let kept = reviews.clone();
        let address = serve(Some(ca.server_config()), move |request| review(kept.clone(), request)).await;
        Self { address, bundle: STANDARD.encode(&ca.certificate), reviews }
    }

    /// An entry of `webhooks`.
    pub fn entry(&self, name: &str, path: &str) -> Value {
        let config = json!({ "url": format!("https://{}/{path}", self.address), "caBundle": self.bundle });
        json!({ "name": format!("{name}.example.com"), "clientConfig": config, "sideEffects": "None", "admissionReviewVersions": ["v1"] })
    }
}

async fn review(reviews: Arc<Mutex<Vec<Value>>>, request: Request<Incoming>) -> MockResponse {
    let url = request.uri().clone();
    let mut review: Value =
        serde_json::from_slice(&request.into_body().collect().await.expect("a body").to_bytes()).expect("JSON");
    reviews.lock().push(json!({ "url": url.to_string(), "review": review }));
    let request = review.remove_at("request").expect("a request");
    let object = &request["object"];
    let patch = |operations: Value| json!({ "allowed": true, "patchType": "JSONPatch", "patch": STANDARD.encode(operations.to_string()) });
    let add = |path: &str, value: Value| patch(json!([{ "op": "add", "path": path, "value": value }]));
    let mut response = match url.path().trim_start_matches('/').split_once('/').unwrap_or((&url.path()[1..], "")) {
        ("hang", _) => std::future::pending().await,
        ("garbage", _) => return respond(200, "<html>"),
        ("huge", _) => return respond(200, vec![b' '; 100 * 1024 * 1024]),
        ("broken", _) => return respond(500, "out of order"),
        ("redirect", rest) => {
            let mut reply = respond(308, "");
            let location = if rest == "loop" { "loop".to_owned() } else { format!("/{rest}") };
            let location = if rest == "http" { "http://127.0.0.1:1/".to_owned() } else { location };
            reply.headers_mut().insert("location", location.parse().unwrap());
            return reply;
        }
        // As kube-rs writes a patch, with Go's nil in a list and in a map, and a message that was cut inside a character.
        ("lenient", _) => {
            let patch = br#"[{"op":"add","path":"/data","value":{"a":"\ud83d"}}]"#.as_slice();
            json!({ "allowed": true, "patchType": "JSONPatch", "patch": patch, "warnings": [null], "auditAnnotations": { "a": null } })
        }
        ("wrong-uid", _) => json!({ "allowed": true, "uid": "other" }),
        ("deny", "") => json!({ "allowed": false }),
        ("deny", "invalid") => {
            json!({ "allowed": false, "status": { "code": 422, "reason": "Invalid", "message": "not today" } })
        }
        ("deny", reason) => json!({ "allowed": false, "status": { "code": 200, "reason": reason }, "warnings": ["beware"] }),
        ("warn", text) => json!({ "allowed": true, "warnings": [format!("a \"{text}\"")], "auditAnnotations": { "seen": text } }),
        ("annotate", key) if object.has("metadata") => {
            let mut annotations = object.at("metadata.annotations").clone();
            annotations.set(key, annotations.entries().filter(|(other, _)| *other != key).count().to_string());
            add("/metadata/annotations", annotations)
        }
        ("sidecar", _) if object.at("spec.containers").items().len() == 1 => {
            add("/spec/containers/-", json!({ "name": "proxy", "image": "p" }))
        }
        ("replicas", count) if object.has("spec.replicas") => add("/spec/replicas", count.parse().expect("JSON")),
        ("unknown-field", _) if object.has("metadata") => add("/extra", json!(1)),
        ("missing-path", _) => patch(json!([{ "op": "remove", "path": "/a/b" }])),
        ("rename", _) if request["operation"] == "CREATE" && request["subResource"].is_null() => {
            add("/metadata/name", json!(format!("{}-new", object.at("metadata.name").as_str().unwrap_or("made"))))
        }
        _ => json!({ "allowed": true }),
    };
    response.set_default("uid", request["uid"].clone());
    review["response"] = response;
    let mut reply = respond(200, review.to_string());
    reply.headers_mut().insert("content-type", "application/json".parse().unwrap());
    reply
}
