//! A custom kind with a webhook: `hostPort` in v1 is `host` and `port` in v2.

use std::{sync::Arc, time::Duration};

use base64::{Engine, engine::general_purpose::STANDARD};
use http::Request;
use http_body_util::BodyExt;
use hyper::body::Incoming;
use parking_lot::Mutex;
use serde_json::{Value, json};
use tokio::net::{TcpListener, TcpStream};
use trireme_schema::json::Json;

use crate::support::{
    CertificateAuthority, TestServer,
    http::{MockResponse, respond, serve, start_agent},
};

pub const CRD: &str = "/apis/apiextensions.k8s.io/v1/customresourcedefinitions/sites.example.com";
pub const V1: &str = "/apis/example.com/v1/namespaces/default/sites";
pub const V2: &str = "/apis/example.com/v2/namespaces/default/sites";

#[derive(Default)]
pub struct Webhook {
    pub connections: usize,
    /// The number of objects in each request.
    pub calls: Vec<usize>,
    pub hangs: bool,
    /// A path in the response and its false value. `object.` stands for each converted object.
    pub lie: Option<(&'static str, Value)>,
}

pub struct Cluster {
    pub server: TestServer,
    pub webhook: Arc<Mutex<Webhook>>,
    pub port: u16,
}

impl Cluster {
    pub async fn start() -> Self {
        let ca = CertificateAuthority::new();
        let server = TestServer::with_pod_on_node(&ca, start_agent(&ca, "n1").await).await.leading();
        let webhook = Arc::default();
        let port = listen(&ca, Arc::clone(&webhook)).await;
        let config = json!({ "url": format!("https://localhost:{port}/convert"), "caBundle": bundle(&ca) });
        let crd = json!({ "metadata": { "name": "sites.example.com" }, "spec": {
            "group": "example.com", "scope": "Namespaced", "names": { "plural": "sites", "kind": "Site" },
            "versions": versions("v1"),
            "conversion": { "strategy": "Webhook", "webhook": { "clientConfig": config, "conversionReviewVersions": ["v9", "v1"] } },
        } });
        let created = server.post(CRD.trim_end_matches("/sites.example.com"), &crd).await;
        assert_eq!((created.code, created.headers.get("warning")), (201, None), "{}", created.message());
        until(async || server.get(V1).await.code == 200).await;
        Self { server, webhook, port }
    }

    pub async fn redefine(&self, path: &str, value: Value) {
        let mut patch = json!({});
        patch.set(path, value);
        let patched = self.server.patch(CRD, "merge", &patch).await;
        assert_eq!(patched.code, 200, "{}", patched.message());
        // A read waits until the catalogue has the change.
        self.server.get(CRD).await;
    }

    pub async fn create_v1(&self, name: &str, host_port: &str) {
        let created = self.server.post(V1, &site("v1", name, json!({ "hostPort": host_port }))).await;
        assert_eq!(created.code, 201, "{}", created.message());
    }

    pub fn take_calls(&self) -> Vec<usize> {
        std::mem::take(&mut self.webhook.lock().calls)
    }
}

pub async fn until(holds: impl AsyncFn() -> bool) {
    let waiting = async {
        while !holds().await {
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
    };
    tokio::time::timeout(Duration::from_secs(20), waiting).await.expect("it holds in time");
}

pub fn bundle(ca: &CertificateAuthority) -> String {
    STANDARD.encode(&ca.certificate)
}

pub fn site(version: &str, name: &str, mut fields: Value) -> Value {
    fields.set("apiVersion", format!("example.com/{version}"));
    fields.set("kind", "Site");
    fields.set("metadata.name", name);
    fields
}

pub fn versions(stored: &str) -> Value {
    let version = |name: &str, selectable: &str, properties: Value| {
        json!({
            "name": name, "served": true, "storage": name == stored, "selectableFields": [{ "jsonPath": selectable }],
            "schema": { "openAPIV3Schema": { "type": "object", "properties": properties } },
        })
    };
    let text = json!({ "type": "string" });
    json!([
        version("v1", ".hostPort", json!({ "hostPort": text, "scheme": { "type": "string", "default": "http" } })),
        version("v2", ".host", json!({ "host": text, "port": text, "scheme": text })),
    ])
}

/// Serves behind a relay that counts the connections.
async fn listen(ca: &CertificateAuthority, webhook: Arc<Mutex<Webhook>>) -> u16 {
    let shared = webhook.clone();
    let address = serve(Some(ca.server_config()), move |request| review(shared.clone(), request)).await;
    let relay = TcpListener::bind("127.0.0.1:0").await.expect("a port");
    let port = relay.local_addr().expect("an address").port();
    tokio::spawn(async move {
        while let Ok((mut client, _)) = relay.accept().await {
            webhook.lock().connections += 1;
            tokio::spawn(
                async move { tokio::io::copy_bidirectional(&mut client, &mut TcpStream::connect(address).await?).await },
            );
        }
    });
    port
}

async fn review(webhook: Arc<Mutex<Webhook>>, request: Request<Incoming>) -> MockResponse {
    if request.uri() != "/convert?timeout=30s" {
        return respond(404, "no such page");
    }
    let body = request.into_body().collect().await.expect("a body").to_bytes();
    let mut review: Value = serde_json::from_slice(&body).expect("JSON");
    let request = review.remove_at("request").expect("a request");
    webhook.lock().calls.push(request["objects"].items().len());
    if webhook.lock().hangs {
        std::future::pending::<()>().await;
    }
    let objects: Value = request["objects"].items().iter().map(|object| convert(object, &request["desiredAPIVersion"])).collect();
    review["response"] = json!({ "uid": request["uid"], "result": { "status": "Success" }, "convertedObjects": objects });
    if let Some((path, value)) = webhook.lock().lie.clone() {
        match path.strip_prefix("object.") {
            Some(path) => {
                review.items_mut("response.convertedObjects").iter_mut().for_each(|object| object.set(path, value.clone()))
            }
            None => review.set(path, value),
        }
    }
    respond(200, review.to_string())
}

/// Leaves the fields of the other version for the server to prune.
fn convert(object: &Value, api_version: &Value) -> Value {
    assert_ne!(object["apiVersion"], *api_version, "only objects of other versions are sent");
    let mut converted = object.clone();
    converted.set("apiVersion", api_version.clone());
    if let Some((host, port)) = object["hostPort"].text().split_once(':') {
        converted.set("host", host);
        converted.set("port", port);
    } else if object.has("host") {
        converted.set("hostPort", format!("{}:{}", object["host"].text(), object["port"].text()));
    }
    converted
}
