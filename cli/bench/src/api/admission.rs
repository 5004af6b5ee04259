//! Creates of ConfigMaps that pass through webhooks and policies. These match only the benchmark's namespace.

use std::{convert::Infallible, net::SocketAddr, sync::Arc, time::Duration};

use anyhow::Result;
use base64::{Engine, engine::general_purpose::STANDARD};
use http::{Request, Response, header};
use http_body_util::BodyExt;
use hyper::{body::Incoming, service::service_fn};
use hyper_util::{
    rt::{TokioExecutor, TokioIo},
    server::conn::auto,
};
use rustls::{ServerConfig, pki_types::PrivatePkcs8KeyDer};
use serde_json::{Value, json};
use tokio::{net::TcpListener, task::JoinSet};
use tokio_rustls::TlsAcceptor;

use super::{
    namespace::Namespace,
    verbs::{self, Verb},
};
use crate::measure::report::Figures;

const CLIENTS: usize = 64;
/// kube-apiserver reads its policies once a second.
const SETTLING_TIME: Duration = Duration::from_secs(2);

/// How many of each exist, and whether they match.
#[derive(Clone, Copy)]
pub struct Rules {
    webhooks: u64,
    policies: u64,
    are_matching: bool,
}

pub const RULES: [(&str, Rules); 4] = [
    ("none", Rules { webhooks: 0, policies: 0, are_matching: false }),
    ("unmatched", Rules { webhooks: 50, policies: 50, are_matching: false }),
    ("webhook", Rules { webhooks: 1, policies: 0, are_matching: true }),
    ("policies", Rules { webhooks: 0, policies: 10, are_matching: true }),
];

pub async fn run(namespace: &Namespace, rules: Rules, objects: u64) -> Result<Figures> {
    let Namespace { target, webhooks, policies, policy_bindings, .. } = namespace;
    let mut tasks = JoinSet::new();
    let config = start_webhook(&mut tasks).await?;
    let mut client = target.client().await?;
    for number in 0..rules.webhooks {
        let (resources, selector) = matching(namespace, rules, number);
        let webhook = json!({
            "name": "bench.trireme.io", "clientConfig": config, "sideEffects": "None", "admissionReviewVersions": ["v1"],
            "rules": resources, "namespaceSelector": selector,
        });
        webhooks.create_with(&mut client, number, json!({ "webhooks": [webhook] })).await?;
    }
    for number in 0..rules.policies {
        let (resources, selector) = matching(namespace, rules, number);
        let validation =
            json!({ "expression": "object.metadata.labels.bench == 'true' && object.data.all(key, size(key) < 64)" });
        let spec = json!({ "matchConstraints": { "resourceRules": resources, "namespaceSelector": selector }, "validations": [validation] });
        policies.create_with(&mut client, number, json!({ "spec": spec })).await?;
        let spec = json!({ "policyName": policies.object_name(number), "validationActions": ["Deny"] });
        policy_bindings.create_with(&mut client, number, json!({ "spec": spec })).await?;
    }
    tokio::time::sleep(SETTLING_TIME).await;
    let figures = verbs::run(namespace, Verb::Create, CLIENTS, objects, Duration::ZERO).await?;
    for collection in [webhooks, policy_bindings, policies] {
        collection.resize(target, 0).await?;
    }
    Ok(figures)
}

/// The rules and the selector of namespaces. Of those that do not match, half name another resource and half another namespace.
fn matching(namespace: &Namespace, rules: Rules, number: u64) -> (Value, Value) {
    let (resource, suffix) = match (rules.are_matching, number % 2) {
        (true, _) => ("configmaps", ""),
        (false, 0) => ("secrets", ""),
        (false, _) => ("configmaps", "-other"),
    };
    let rule = json!({ "operations": ["CREATE"], "apiGroups": [""], "apiVersions": ["v1"], "resources": [resource] });
    (json!([rule]), json!({ "matchLabels": { "kubernetes.io/metadata.name": format!("{}{suffix}", namespace.name) } }))
}

/// Serves a webhook that allows everything. Returns its `clientConfig`.
async fn start_webhook(tasks: &mut JoinSet<()>) -> Result<Value> {
    let own = rcgen::generate_simple_self_signed(["127.0.0.1".to_owned()])?;
    let key = PrivatePkcs8KeyDer::from(own.signing_key.serialize_der());
    let mut tls = ServerConfig::builder().with_no_client_auth().with_single_cert(vec![own.cert.der().clone()], key.into())?;
    tls.alpn_protocols = vec![b"h2".to_vec(), b"http/1.1".to_vec()];
    let tls = TlsAcceptor::from(Arc::new(tls));
    let listener = TcpListener::bind(SocketAddr::from(([127, 0, 0, 1], 0))).await?;
    let config = json!({ "url": format!("https://{}", listener.local_addr()?), "caBundle": STANDARD.encode(own.cert.pem()) });
    tasks.spawn(async move {
        let mut connections = JoinSet::new();
        while let Ok((stream, _)) = listener.accept().await {
            let tls = tls.clone();
            connections.spawn(async move {
                stream.set_nodelay(true)?;
                let stream = TokioIo::new(tls.accept(stream).await?);
                auto::Builder::new(TokioExecutor::new()).serve_connection(stream, service_fn(allow)).await
            });
        }
    });
    Ok(config)
}

async fn allow(request: Request<Incoming>) -> Result<Response<String>, Infallible> {
    #[derive(Default, serde::Deserialize)]
    #[serde(default)]
    struct Identified {
        uid: String,
        request: Option<Box<Identified>>,
    }
    let body = request.into_body().collect().await.map(|body| body.to_bytes()).unwrap_or_default();
    let uid = serde_json::from_slice::<Identified>(&body).unwrap_or_default().request.unwrap_or_default().uid;
    let review =
        json!({ "apiVersion": "admission.k8s.io/v1", "kind": "AdmissionReview", "response": { "uid": uid, "allowed": true } });
    let mut response = Response::new(review.to_string());
    response.headers_mut().insert(header::CONTENT_TYPE, header::HeaderValue::from_static("application/json"));
    Ok(response)
}
