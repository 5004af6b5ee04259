//! Signs approved requests. Several masters may do so at once: the first write wins, and the other certificates are dropped.

use std::sync::Arc;

use async_trait::async_trait;
use base64::{Engine, engine::general_purpose::STANDARD};
use jiff::Timestamp;
use trireme_kinds::{registry::Part, status::Status};
use trireme_schema::json::Json;
use trireme_transport::certificates::{Authority, Lifetime, Subject};

use super::{
    requests::{SigningRequest, Visitor, visit_all},
    rules::{Signer, check_server_names},
};
use crate::{ApiServer, context::RequestContext, work_pool::run_blocking};

pub struct SignerConfig {
    /// Called for each certificate, because files and members change. Returns the authority, and the names and addresses of the
    /// masters.
    pub load: Arc<dyn Fn() -> Result<(Authority, Subject), String> + Send + Sync>,
    /// A request can only ask for less.
    pub lifetime: Lifetime,
}

impl ApiServer {
    /// Runs the built-in signers until the future is dropped. This master need not lead.
    pub async fn sign_certificates(self: Arc<Self>, config: SignerConfig) {
        visit_all(&self, &RequestContext::anonymous(), &config).await;
    }
}

#[async_trait]
impl Visitor for SignerConfig {
    async fn visit(&self, request: &SigningRequest<'_>) -> Result<Timestamp, Status> {
        if let Some(signer) = Signer::of(&request.object).filter(|_| request.is_open() && request.since("Approved").is_some()) {
            self.sign(signer, request).await?;
        }
        Ok(Timestamp::MAX)
    }
}

impl SignerConfig {
    async fn sign(&self, signer: Signer, request: &SigningRequest<'_>) -> Result<(), Status> {
        let (load, spec) = (self.load.clone(), &request.object["spec"]);
        let (authority, mut masters) = run_blocking(move || load()).await.map_err(Status::internal)?;
        add_service_addresses(request.write.server, &mut masters);
        let accepted = signer.accept(&request.object).and_then(|verified| match signer {
            Signer::NodeServer => check_server_names(&verified, &masters).map(|()| verified),
            Signer::Client | Signer::NodeClient => Ok(verified),
        });
        let verified = match accepted {
            Ok(verified) => verified,
            Err(why) => return request.add_condition(Part::Status, ["Failed", "SignerValidationFailure", &why]).await,
        };
        let lifetime = spec["expirationSeconds"].as_u64().map_or(self.lifetime, Lifetime::seconds).min(self.lifetime);
        let signed = authority.sign(&verified, &Vec::from_iter(spec["usages"].texts()), lifetime, request.now);
        let pem = signed.map_err(|error| Status::internal(format!("{error:#}")))?;
        request.edit(Part::Status, |object| object.set("status.certificate", STANDARD.encode(pem))).await?;
        tracing::info!(request = request.write.target.name, user = verified.common_name(), "signed a certificate");
        Ok(())
    }
}

/// Adds the address of the `kubernetes` Service, and those of its endpoints.
fn add_service_addresses(server: &ApiServer, masters: &mut Subject) {
    let endpoints = server.cached("", "v1", "endpoints", "default/kubernetes").map(|cached| cached.value()).unwrap_or_default();
    let listed = endpoints["subsets"].items().iter().flat_map(|subset| subset["addresses"].items());
    masters.addresses.extend(listed.filter_map(|address| address["ip"].text().parse::<std::net::IpAddr>().ok()));
    masters.addresses.push(server.service_cidrs.kubernetes_service());
}
