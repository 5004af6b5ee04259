//! Who may approve, sign and attest for a signer (Kubernetes' admission plugins CertificateApproval, CertificateSigning and
//! ClusterTrustBundleAttest).

use std::sync::Arc;

use async_trait::async_trait;
use serde_json::json;
use trireme_kinds::{
    registry::{Part, Resource},
    status::Status,
};
use trireme_primitives::field::FieldError;
use trireme_schema::json::Json;

use super::{
    plugin::{Draft, Plugin, WriteRequest},
    switches::PluginSwitches,
};
use crate::{
    access::{Access, authorization::Attributes},
    objects::target::TransactionExtras,
};

const GROUP: &str = "certificates.k8s.io";
const REQUESTS: &str = "certificatesigningrequests";
const POD_REQUESTS: &str = "podcertificaterequests";
/// What consumers of a bundle see. The garbage collector changes none of it.
const ATTESTED: [&str; 3] = ["spec", "metadata.labels", "metadata.annotations"];

pub struct SignerPermissions {
    pub access: Arc<Access>,
    pub switches: PluginSwitches,
}

#[async_trait]
impl Plugin for SignerPermissions {
    fn handles(&self, resource: &Resource) -> bool {
        resource.group == GROUP
    }

    /// Completes the requester, whose name and groups the kind has set. Approvers review its access with all of it.
    async fn allocate(
        &self,
        WriteRequest { context, target, .. }: &WriteRequest<'_>,
        draft: &mut Draft<'_>,
    ) -> Result<(), Status> {
        if target.resource.plural == REQUESTS && draft.old.is_none() {
            let fields = [("spec.uid", json!(context.user.uid)), ("spec.extra", json!(context.user.extra))];
            for (path, value) in fields.into_iter().filter(|(_, value)| !value.is_zero()) {
                draft.object.set(path, value);
            }
        }
        Ok(())
    }

    async fn validate(
        &self,
        write: &WriteRequest<'_>,
        Draft { object, old, part, .. }: &Draft<'_>,
    ) -> Result<TransactionExtras, Status> {
        let target = write.target;
        let signer = old.unwrap_or(object).at("spec.signerName").text();
        let changes = |path| old.is_none_or(|old| old.at(path) != object.at(path));
        let is_attested = || !signer.is_empty() && ATTESTED.into_iter().any(changes);
        let is_on = |plugin| self.switches.is_on(plugin);
        let (verb, what) = match (&*target.resource.plural, part) {
            (REQUESTS, Part::Approval) if is_on("CertificateApproval") => ("approve", "requests with"),
            (REQUESTS, Part::Status) if is_on("CertificateSigning") && changes("status") => ("sign", "requests with"),
            (POD_REQUESTS, Part::Status) if changes("status") => ("sign", "requests with"),
            ("clustertrustbundles", _) if is_on("ClusterTrustBundleAttest") && is_attested() => ("attest", "for"),
            _ => return Ok(TransactionExtras::default()),
        };
        let whole_domain = format!("{}/*", signer.split('/').next().unwrap_or_default());
        for name in [signer, &whole_domain] {
            let right = Attributes { verb, group: GROUP, version: "*", resource: "signers", name, ..Attributes::default() };
            if self.access.authorize(&write.context.user, &right).await.is_allowed() {
                return Ok(TransactionExtras::default());
            }
        }
        if target.resource.plural == POD_REQUESTS {
            let why = format!("User {:?} is not permitted to {verb:?} for signer {signer:?}", write.context.user.name);
            return Err(Status::invalid(&target.resource, &target.name, &[FieldError::forbidden("spec.signerName", why)]));
        }
        Err(target.forbidden(&format!("user not permitted to {verb} {what} signerName {signer:?}")))
    }
}
