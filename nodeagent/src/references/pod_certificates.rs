//! Requests and renews the certificate of a `podCertificate` projection (KEP-4317).
//!
//! Each certificate gets a new key, which is written only to the pod's volume in memory. A request that is denied, or that no
//! signer handles, is deleted by the masters after 15 minutes. The node then makes another one.

use std::time::Duration;

use jiff::Timestamp;
use k8s_openapi::{
    ByteString,
    api::{
        certificates::v1beta1::{PodCertificateRequest, PodCertificateRequestSpec, PodCertificateRequestStatus},
        core::v1::{Node, Pod, PodCertificateProjection, ServiceAccount},
    },
};
use kube::{
    Api, Client, Resource, ResourceExt,
    api::{ObjectMeta, PostParams},
    core::Object,
};
use trireme_x509::{
    pem,
    private_key::{self, KeyType},
    request,
};

use super::trust_bundles::stable_version;
use crate::pod::model::spec;

type Request = Object<PodCertificateRequestSpec, PodCertificateRequestStatus>;

/// The pod's worker waits for each step, and it must also restart containers while no master responds.
const STEP_TIMEOUT: Duration = Duration::from_secs(5);
/// The delays between the first reads of a new request. Most signers are done by then, so that the pod starts without a retry.
const FIRST_POLL_DELAYS: [Duration; 4] =
    [Duration::from_millis(50), Duration::from_millis(150), Duration::from_millis(400), Duration::from_secs(1)];

/// Why a projection has no valid certificate. The worker keeps the error, and shows it in the event `FailedMount`.
#[derive(Clone, Debug, thiserror::Error)]
pub enum CertificateError {
    #[error("credential bundle is not issued yet")]
    NotRequested,
    #[error("credential bundle is not issued yet; waiting for the signer {signer}")]
    Pending { signer: String },
    #[error("PodCertificateRequest {request} was denied: reason={reason:?} message={message:?}")]
    Denied { request: String, reason: String, message: String },
    #[error("PodCertificateRequest {request} failed: reason={reason:?} message={message:?}")]
    SignerFailed { request: String, reason: String, message: String },
    /// Holds the reason why the certificate was not renewed.
    #[error("the pod certificate has expired: {0}")]
    Expired(Box<CertificateError>),
    #[error("unknown key type {name:?}")]
    UnknownKeyType { name: String },
    #[error("failed to generate a key")]
    KeyGeneration,
    #[error("failed to {action}: the API server did not respond in time")]
    Timeout { action: &'static str },
    /// `code` is the HTTP status, if the API server responded.
    #[error("failed to {action}: {message}")]
    Api { action: &'static str, code: Option<u16>, message: String },
}

/// All texts are PEM.
#[derive(Clone)]
pub struct Credential {
    pub key: String,
    pub chain: String,
    refresh_at: Timestamp,
    not_after: Timestamp,
}

#[derive(Clone)]
struct OpenRequest {
    name: String,
    key: String,
}

#[derive(Clone, Default)]
pub struct PodCertificate {
    issued: Option<Credential>,
    open: Option<OpenRequest>,
    /// Why there is no valid certificate.
    problem: Option<CertificateError>,
}

impl std::fmt::Debug for PodCertificate {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        formatter.debug_struct("PodCertificate").field("problem", &self.problem).finish_non_exhaustive()
    }
}

impl PodCertificate {
    /// # Errors
    /// If no certificate has been issued, or the last one has expired.
    pub fn credential(&self) -> Result<&Credential, CertificateError> {
        match (&self.problem, &self.issued) {
            (None, Some(issued)) => Ok(issued),
            (problem, _) => Err(problem.clone().unwrap_or(CertificateError::NotRequested)),
        }
    }

    /// Gets a new certificate if it is time for that. The earlier one stays in use until it expires.
    pub async fn refresh(&mut self, client: &Client, pod: &Pod, source: &PodCertificateProjection, now: Timestamp) {
        if self.issued.as_ref().is_some_and(|issued| now < issued.refresh_at) {
            return;
        }
        self.problem = match (self.request(client, pod, source).await, &self.issued) {
            (Ok(()), _) => None,
            (Err(why), None) => Some(why),
            (Err(why), Some(issued)) if now > issued.not_after => Some(CertificateError::Expired(Box::new(why))),
            (Err(why), Some(_)) => {
                tracing::warn!(pod = pod.metadata.name, error = why.to_string(), "failed to renew a pod certificate; retrying");
                None
            }
        };
    }

    async fn request(&mut self, client: &Client, pod: &Pod, source: &PodCertificateProjection) -> Result<(), CertificateError> {
        let namespace = pod.namespace().unwrap_or_default();
        let api: Api<Request> = Api::namespaced_with(client.clone(), &namespace, &stable_version::<PodCertificateRequest>());
        if self.open.is_some() && self.collect(&api).await? {
            return Ok(());
        }
        if self.open.is_none() {
            self.open = Some(create(client, &api, pod, source).await?);
            for delay in FIRST_POLL_DELAYS {
                tokio::time::sleep(delay).await;
                if self.collect(&api).await? {
                    return Ok(());
                }
            }
        }
        Err(CertificateError::Pending { signer: source.signer_name.clone() })
    }

    /// Reads the open request, and returns whether its certificate has been issued. Forgets a request that has been deleted.
    async fn collect(&mut self, api: &Api<Request>) -> Result<bool, CertificateError> {
        let Some(OpenRequest { name, key }) = self.open.clone() else { return Ok(false) };
        let found = match call_api("get the PodCertificateRequest", api.get(&name)).await {
            Ok(found) => found,
            // A node may read only the requests that name it, so a missing one is forbidden.
            Err(CertificateError::Api { code: Some(403 | 404), .. }) => {
                self.open = None;
                return Ok(false);
            }
            Err(error) => return Err(error),
        };
        let status = found.status.unwrap_or_default();
        let Some(result) = status.conditions.iter().flatten().next() else { return Ok(false) };
        let (Some(chain), Some(refresh_at), Some(not_after)) =
            (status.certificate_chain, status.begin_refresh_at, status.not_after)
        else {
            let reason = result.reason.clone();
            let message = result.message.clone();
            return Err(match result.type_.as_str() {
                "Denied" => CertificateError::Denied { request: name, reason, message },
                _ => CertificateError::SignerFailed { request: name, reason, message },
            });
        };
        // Only the certificates, without any text between them.
        let chain = pem::certificates(&chain).map(|der| pem::encode(pem::CERTIFICATE, &der)).collect();
        self.issued = Some(Credential { key, chain, refresh_at: refresh_at.0, not_after: not_after.0 });
        self.open = None;
        Ok(true)
    }
}

async fn create(
    client: &Client,
    api: &Api<Request>,
    pod: &Pod,
    source: &PodCertificateProjection,
) -> Result<OpenRequest, CertificateError> {
    let account_name = spec(pod).service_account_name.clone().unwrap_or_default();
    let accounts = Api::<ServiceAccount>::namespaced(client.clone(), &pod.namespace().unwrap_or_default());
    let account = call_api("get the service account", accounts.get(&account_name)).await?;
    let node_name = spec(pod).node_name.clone().unwrap_or_default();
    let nodes = Api::<Node>::all(client.clone());
    let node = call_api("get the node", nodes.get(&node_name)).await?;
    let key_type = key_type(&source.key_type)?;
    let generated = trireme_system::spawn_blocking(move || generate(key_type)).await;
    let (key, stub) = generated.ok().flatten().ok_or(CertificateError::KeyGeneration)?;
    let spec = PodCertificateRequestSpec {
        signer_name: source.signer_name.clone(),
        pod_name: pod.name_any(),
        pod_uid: pod.uid().unwrap_or_default(),
        service_account_name: account_name,
        service_account_uid: account.uid().unwrap_or_default(),
        node_name,
        node_uid: node.uid().unwrap_or_default(),
        max_expiration_seconds: source.max_expiration_seconds,
        stub_pkc_s10_request: ByteString(stub),
        unverified_user_annotations: source.user_annotations.clone(),
        ..PodCertificateRequestSpec::default()
    };
    let owner_references = Some(Vec::from_iter(pod.owner_ref(&())));
    let metadata = ObjectMeta { generate_name: Some("req-".to_owned()), owner_references, ..ObjectMeta::default() };
    let request = Request { metadata, ..Request::new("", &stable_version::<PodCertificateRequest>(), spec) };
    let created = call_api("create a PodCertificateRequest", api.create(&PostParams::default(), &request)).await?;
    Ok(OpenRequest { name: created.name_any(), key })
}

fn key_type(name: &str) -> Result<KeyType, CertificateError> {
    match name {
        "RSA3072" => Ok(KeyType::Rsa { bits: 3072 }),
        "RSA4096" => Ok(KeyType::Rsa { bits: 4096 }),
        "ECDSAP256" => Ok(KeyType::P256),
        "ECDSAP384" => Ok(KeyType::P384),
        "ECDSAP521" => Ok(KeyType::P521),
        "ED25519" => Ok(KeyType::Ed25519),
        _ => Err(CertificateError::UnknownKeyType { name: name.to_owned() }),
    }
}

/// A key in PEM, and its request.
fn generate(key_type: KeyType) -> Option<(String, Vec<u8>)> {
    let key = pem::encode("PRIVATE KEY", &key_type.generate()?);
    let stub = request::stub(private_key::from_pem(&key).ok()?.as_ref())?;
    Some((key, stub))
}

/// Waits for a request, at most for [`STEP_TIMEOUT`]. `action` follows "failed to" in the error's message.
async fn call_api<T>(action: &'static str, request: impl Future<Output = kube::Result<T>>) -> Result<T, CertificateError> {
    let response = tokio::time::timeout(STEP_TIMEOUT, request).await.map_err(|_| CertificateError::Timeout { action })?;
    response.map_err(|error| {
        let code = match &error {
            kube::Error::Api(status) => Some(status.code),
            _ => None,
        };
        CertificateError::Api { action, code, message: trireme_controlloop::error::message(&error) }
    })
}
