//! Signs approved CertificateSigningRequests. Several masters may do so at once: the first write wins, and the other certificates
//! are dropped.

use std::{collections::HashMap, sync::Arc, time::Duration};

use base64::{Engine, engine::general_purpose::STANDARD};
use futures::future::BoxFuture;
use jiff::{SignedDuration, Timestamp};
use serde_json::Value;
use trireme_kinds::{builtin::auth::request_der, conditions::set_condition, names::BuiltIn, registry::Part, status::Status};
use trireme_schema::json::Json;
use trireme_storage::model::Revision;
use trireme_transport::certificates::{
    CertificateAuthority, Lifetime, Subject, VerifiedRequest,
    signers::{Signer, SignerError, check_server_names},
};

use super::changes::Changes;
use crate::{
    ApiServer, caller::context::RequestContext, limits::work_pool::run_blocking, objects::target::WriteTarget, write::Write,
};

/// The name that `--disable` takes.
pub const SIGNER: &str = "certificatesigningrequest-signing-controller";
const ACCOUNT: &str = "certificate-controller";
const CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// A flood of requests causes no more passes over all of them than this allows.
const SHORTEST_CHECK_INTERVAL: Duration = Duration::from_millis(50);
const LONGEST_RETRY_SECONDS: i64 = 60;

pub struct SignerConfig {
    /// Called for each certificate, because files and members change. Returns the CA, and the names and addresses of the
    /// masters.
    pub load: Arc<dyn Fn() -> Result<(CertificateAuthority, Subject), String> + Send + Sync>,
    /// A request can only ask for less.
    pub lifetime: Lifetime,
}

impl ApiServer {
    /// Runs the built-in signers until the future is dropped. This master need not lead.
    pub fn sign_certificates(self: Arc<Self>, config: SignerConfig) -> BoxFuture<'static, ()> {
        Box::pin(self.sign_until_dropped(config))
    }

    async fn sign_until_dropped(self: Arc<Self>, config: SignerConfig) {
        let Some(cache) = self.objects.cache_of(BuiltIn::CertificateSigningRequests) else { return };
        let mut changes = Changes::all(cache.clone());
        let context = RequestContext::anonymous().for_loop(ACCOUNT);
        // The revision of each request that has been looked at, and when to look again.
        let mut visited = HashMap::<Arc<str>, (Revision, Timestamp)>::new();
        loop {
            tokio::select! {
                () = changes.wait() => {}
                () = tokio::time::sleep(CHECK_INTERVAL), if !visited.is_empty() => {}
            }
            let requests = changes.objects();
            let now = self.objects.now();
            visited.retain(|name, (revision, due)| now < *due && requests.get(name).is_some_and(|it| it.revision == *revision));
            let unvisited: Vec<_> = requests.values().filter(|request| !visited.contains_key(&request.path)).cloned().collect();
            for cached in unvisited {
                let name = cached.path.clone();
                let revision = cached.revision;
                let target = WriteTarget { resource: cache.resource().clone(), namespace: None, name: name.to_string() };
                let request = run_blocking(move || cached.value()).await;
                let mut due = Timestamp::MAX;
                if let Err(status) = sign(&self, &config, &Write::own(&self.writer, &context, target), &request).await {
                    if !status.is_not_found() && !status.is_conflict() {
                        tracing::warn!(
                            request = &*name,
                            error = status.message,
                            "failed to sign a certificate request; retrying"
                        );
                    }
                    due = retry_time(&request, self.objects.now());
                }
                visited.insert(name, (revision, due));
            }
            tokio::time::sleep(SHORTEST_CHECK_INTERVAL).await;
        }
    }
}

/// Older requests are tried less often.
fn retry_time(request: &Value, now: Timestamp) -> Timestamp {
    let age = now.duration_since(request.at("metadata.creationTimestamp").time().unwrap_or(now));
    now + SignedDuration::from_secs((age.as_secs() / 2).clamp(1, LONGEST_RETRY_SECONDS))
}

/// Validation allows these conditions only with the status `True`, so their presence is enough.
fn waits_for_signer(request: &Value) -> bool {
    has_condition(request, "Approved")
        && !has_condition(request, "Denied")
        && !has_condition(request, "Failed")
        && request.at("status.certificate").is_zero()
}

async fn sign(server: &ApiServer, config: &SignerConfig, write: &Write<'_>, request: &Value) -> Result<(), Status> {
    let spec = &request["spec"];
    let Some(signer) = Signer::named(spec["signerName"].text()) else { return Ok(()) };
    if !waits_for_signer(request) {
        return Ok(());
    }
    let load = config.load.clone();
    let (ca, mut masters) = run_blocking(move || load()).await.map_err(Status::internal)?;
    add_service_addresses(server, &mut masters);
    let usages: Vec<&str> = spec["usages"].texts().collect();
    let now = server.objects.now();
    // It keeps its resourceVersion, because the name may belong to another request by now.
    let mut changed = request.clone();
    let verified = match verify(signer, request, &usages, &masters) {
        Ok(verified) => verified,
        Err(why) => {
            set_condition(&mut changed, "Failed", ["True", "SignerValidationFailure", &why.to_string()], now);
            return write.edit(Part::Status, &|stored| stored.clone_from(&changed)).await;
        }
    };
    let lifetime = spec["expirationSeconds"].as_u64().map_or(config.lifetime, Lifetime::seconds).min(config.lifetime);
    let pem = ca.sign(&verified, &usages, lifetime, now).map_err(|error| Status::internal(format!("{error:#}")))?;
    changed.set("status.certificate", STANDARD.encode(pem));
    write.edit(Part::Status, &|stored| stored.clone_from(&changed)).await?;
    tracing::info!(request = write.target.name, user = verified.common_name(), "signed a certificate");
    Ok(())
}

fn verify(signer: Signer, request: &Value, usages: &[&str], masters: &Subject) -> Result<VerifiedRequest, SignerError> {
    let verified = signer.accept(&request_der(request), usages)?;
    if signer == Signer::NodeServer {
        check_server_names(&verified.alternative_names, masters)?;
    }
    Ok(verified)
}

/// Adds the address of the `kubernetes` Service, and the addresses of its endpoints.
fn add_service_addresses(server: &ApiServer, masters: &mut Subject) {
    masters.addresses.extend(server.objects.masters().into_iter().map(|master| master.ip()));
    masters.addresses.push(server.settings.service_cidrs.kubernetes_service());
}

fn has_condition(request: &Value, name: &str) -> bool {
    request.at("status.conditions").items().iter().any(|condition| condition["type"] == name)
}
