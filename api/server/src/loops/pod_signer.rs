//! The built-in signer of pod certificates, `trireme.io/pod-identity`, and its ClusterTrustBundle.
//!
//! The CA is a Secret, which is created for the first request unless an administrator has supplied one. The signer trusts the
//! names in a request: the NodeRestriction plugin has checked them.

use std::{sync::Arc, time::Duration};

use base64::{Engine, engine::general_purpose::STANDARD};
use jiff::SignedDuration;
use serde_json::{Value, json};
use trireme_kinds::{builtin::auth::requested_key, conditions::set_condition, names::BuiltIn, registry::Part, status::Status};
use trireme_schema::{
    json::{Json, time_text},
    normalize::decode_base64,
};
use trireme_transport::certificates::{
    Certificate, Credentials,
    pods::{PodCa, PodIdentity},
};

use super::{changes::Changes, trust_bundles};
use crate::{
    ApiServer,
    caller::context::RequestContext,
    objects::{cache::CachedObject, keys::object_path, target::WriteTarget},
    write::Write,
};

const SIGNER_NAME: &str = "trireme.io/pod-identity";
const CA_NAMESPACE: &str = "kube-system";
const CA_SECRET: &str = "trireme-pod-ca";
const MAX_LIFETIME: SignedDuration = SignedDuration::from_hours(24);
/// How soon a failed write is repeated, and a changed Secret is published.
const CHECK_INTERVAL: Duration = Duration::from_secs(5);

/// The content of the Secret.
struct SigningCa {
    ca: PodCa,
    /// What pods trust.
    roots: String,
    /// What follows the certificate of a pod in its chain.
    intermediates: String,
}

pub async fn run(server: &ApiServer, context: &RequestContext) {
    let Some(requests) = server.objects.cache_of(BuiltIn::PodCertificateRequests) else { return };
    let mut changes = Changes::all(requests);
    loop {
        let _ = tokio::time::timeout(CHECK_INTERVAL, changes.wait()).await;
        let open: Vec<_> = changes.objects().values().filter(|request| is_open(request)).cloned().collect();
        if let Err(status) = sign_all(server, context, &open).await {
            tracing::warn!(%status, "failed to sign the certificates of pods; retrying");
        }
    }
}

fn is_open(request: &CachedObject) -> bool {
    let request = request.value();
    request.at("spec.signerName") == SIGNER_NAME && request.at("status.conditions").is_zero()
}

async fn sign_all(server: &ApiServer, context: &RequestContext, open: &[Arc<CachedObject>]) -> Result<(), Status> {
    let secret = || server.objects.cached(BuiltIn::Secrets, &object_path(Some(CA_NAMESPACE), CA_SECRET));
    if secret().is_none() && !open.is_empty() {
        create_ca(server, context).await?;
    }
    let Some(secret) = secret() else { return Ok(()) };
    let signing =
        read_ca(server, &secret.value()).map_err(|error| format!("cannot use the Secret {CA_NAMESPACE}/{CA_SECRET}: {error:#}"));
    if let Ok(signing) = &signing {
        trust_bundles::publish(server, context, SIGNER_NAME, "ca", &signing.roots).await?;
    }
    let mut outcome = Ok(());
    for cached in open {
        let mut request = cached.value();
        respond(server, signing.as_ref(), &mut request);
        let target = WriteTarget::of_cached(
            server.objects.resource(BuiltIn::PodCertificateRequests).ok_or_else(Status::unknown_path)?,
            cached,
        );
        // It keeps its resourceVersion, because the name may belong to another request by now.
        let set_status = |stored: &mut Value| {
            stored.copy_from(&request, "metadata");
            stored.copy_from(&request, "status");
        };
        match Write::own(&server.writer, context, target).edit(Part::Status, &set_status).await {
            Err(status) if !status.is_not_found() && !status.is_conflict() => outcome = Err(status),
            _ => {}
        }
    }
    outcome
}

async fn create_ca(server: &ApiServer, context: &RequestContext) -> Result<(), Status> {
    let Credentials { certificate, key } =
        PodCa::generate(server.objects.now()).map_err(|error| Status::internal(error.to_string()))?;
    let resource = server.objects.resource(BuiltIn::Secrets).ok_or_else(Status::unknown_path)?.clone();
    let target = WriteTarget { resource, namespace: Some(CA_NAMESPACE.to_owned()), name: CA_SECRET.to_owned() };
    let data = json!({ "tls.crt": STANDARD.encode(certificate), "tls.key": STANDARD.encode(key) });
    let secret = json!({ "metadata": { "name": CA_SECRET }, "type": "kubernetes.io/tls", "data": data });
    Write::own(&server.writer, context, target).create_if_missing(secret).await?;
    server.objects.catch_up().await
}

fn read_ca(server: &ApiServer, secret: &Value) -> anyhow::Result<SigningCa> {
    let text = |key: &str| {
        trireme_text::decode(&decode_base64(secret["data"][key].text()).unwrap_or_default()).unwrap_or_default().to_string()
    };
    let credentials = Credentials { certificate: text("tls.crt"), key: text("tls.key") };
    let ca = PodCa::load(&credentials)?;
    let chain = Certificate::parse_all(&credentials.certificate)?;
    let cluster_cas = Certificate::parse_all(server.access.config().service_accounts.root_ca.as_deref().unwrap_or_default())?;
    let is_trusted_by_masters =
        |own: &Certificate| cluster_cas.iter().any(|ca| ca.key_digest == own.key_digest || own.is_signed_by(ca));
    anyhow::ensure!(
        !chain.iter().any(is_trusted_by_masters),
        "the masters would trust the certificates of this CA; use a separate one"
    );
    let mut roots = Certificate::parse_all(&text("ca.crt"))?;
    if roots.is_empty() {
        roots.extend(chain.last().cloned());
    }
    let is_root = |own: &&Certificate| roots.iter().any(|root| root.key_digest == own.key_digest);
    let intermediates = chain.iter().take_while(|own| !is_root(own)).map(Certificate::to_pem).collect();
    Ok(SigningCa { ca, roots: roots.iter().map(Certificate::to_pem).collect(), intermediates })
}

/// Fills in the status of a request.
fn respond(server: &ApiServer, signing: Result<&SigningCa, &String>, request: &mut Value) {
    let now = server.objects.now();
    let annotation = request.at("spec.unverifiedUserAnnotations").entries().next().map(|(key, _)| key.clone());
    if let Some(key) = annotation {
        let why = format!("the signer {SIGNER_NAME} takes no userAnnotations; remove {key:?}");
        return set_condition(request, "Denied", ["True", "InvalidUnverifiedUserAnnotations", &why], now);
    }
    match signing.map_err(String::clone).and_then(|signing| issue(server, signing, request).map_err(|error| format!("{error:#}")))
    {
        Ok(status) => {
            request.set("status", status);
            set_condition(request, "Issued", ["True", "Signed", "The certificate was issued."], now);
        }
        Err(why) => set_condition(request, "Failed", ["True", "SigningFailed", &why], now),
    }
}

fn issue(server: &ApiServer, signing: &SigningCa, request: &Value) -> anyhow::Result<Value> {
    let spec = &request["spec"];
    let namespace = request.at("metadata.namespace").text();
    let pod = server.objects.cached(BuiltIn::Pods, &object_path(Some(namespace), spec["podName"].text())).map(|pod| pod.value());
    let pod = pod.filter(|pod| *pod.at("metadata.uid") == spec["podUID"]).unwrap_or_default();
    let host = match (pod.at("spec.hostname").as_str(), pod.at("spec.subdomain").as_str()) {
        (Some(hostname), Some(subdomain)) => Some(format!("{hostname}.{subdomain}")),
        _ => None,
    };
    let service_account = spec["serviceAccountName"].text();
    let identity = PodIdentity { namespace, service_account, host, cluster_domain: &server.settings.cluster_domain };
    let lifetime = SignedDuration::from_secs(spec["maxExpirationSeconds"].int()).min(MAX_LIFETIME);
    let issued = signing.ca.issue(&identity, &requested_key(spec), lifetime, server.objects.now())?;
    Ok(json!({
        "certificateChain": issued.pem + &signing.intermediates,
        "notBefore": time_text(issued.not_before),
        "beginRefreshAt": time_text(issued.not_before + lifetime / 2),
        "notAfter": time_text(issued.not_after),
    }))
}
