//! Connects to a member with what its Secret has. A Secret cannot name a program or a file, as a kubeconfig could.

use anyhow::{Context, Result, ensure};
use base64::{Engine, engine::general_purpose::STANDARD};
use k8s_openapi::api::core::v1::Secret;
use kube::{Api, Client, config::Kubeconfig};
use serde_json::json;
use trireme_controlloop::error::message;

use crate::objects::{MemberSpec, SYSTEM_NAMESPACE};

/// The keys of the Secret, as in Kubernetes' own types of Secrets.
pub const CA: &str = "ca.crt";
pub const TOKEN: &str = "token";
const CERTIFICATE: &str = "tls.crt";
const KEY: &str = "tls.key";

pub async fn connect(host: &Client, spec: &MemberSpec) -> Result<Client> {
    let name = &spec.secret_name;
    let secret = Api::<Secret>::namespaced(host.clone(), SYSTEM_NAMESPACE).get(name).await;
    let secret =
        secret.map_err(|error| anyhow::anyhow!("cannot read the Secret {SYSTEM_NAMESPACE}/{name}: {}", message(&error)))?;
    let data = secret.data.unwrap_or_default();
    let text = |key: &str| Some(trireme_text::decode(&data.get(key)?.0)?.trim().to_owned());
    let encoded = |key: &str| text(key).map(|pem| STANDARD.encode(pem));
    let has_user = data.contains_key(TOKEN) || data.contains_key(CERTIFICATE) && data.contains_key(KEY);
    ensure!(has_user, "the Secret {name} needs the key {TOKEN}, or {CERTIFICATE} and {KEY}");
    let cluster =
        json!({ "server": spec.server, "tls-server-name": spec.tls_server_name, "certificate-authority-data": encoded(CA) });
    let user = json!({ "token": text(TOKEN), "client-certificate-data": encoded(CERTIFICATE), "client-key-data": encoded(KEY) });
    let kubeconfig: Kubeconfig = serde_json::from_value(json!({
        "current-context": "member",
        "contexts": [{ "name": "member", "context": { "cluster": "member", "user": "member" } }],
        "clusters": [{ "name": "member", "cluster": cluster }],
        "users": [{ "name": "member", "user": user }],
    }))?;
    let unusable = || format!("the URL, or a certificate in the Secret {name}, cannot be used");
    let mut config = trireme_controlloop::client::kubeconfig::configure(kubeconfig, None).await.with_context(unusable)?;
    // The work queues repeat what has failed.
    config.default_retry = false;
    trireme_controlloop::client::kubeconfig::connect(&config).with_context(unusable)
}
