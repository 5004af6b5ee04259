//! Refuses requests for client certificates of the group that bypasses authorization (Kubernetes' CertificateSubjectRestriction
//! admission plugin).

use async_trait::async_trait;
use trireme_kinds::{builtin::auth::requests_organization, names::BuiltIn, registry::Resource, status::Status};
use trireme_schema::json::Json;
use trireme_transport::identity::MASTERS;

use super::plugin::{Draft, Plugin, WriteRequest};
use crate::objects::target::TransactionExtras;

const CLIENT_SIGNER: &str = "kubernetes.io/kube-apiserver-client";

pub struct SubjectRestriction;

#[async_trait]
impl Plugin for SubjectRestriction {
    fn handles(&self, resource: &Resource) -> bool {
        resource.is(BuiltIn::CertificateSigningRequests)
    }

    async fn validate(
        &self,
        write: &WriteRequest<'_>,
        Draft { object, old, .. }: &Draft<'_>,
    ) -> Result<TransactionExtras, Status> {
        if old.is_none() && object.at("spec.signerName") == CLIENT_SIGNER && requests_organization(object, MASTERS) {
            return Err(write.target.forbidden(&format!("use of {CLIENT_SIGNER} signer with {MASTERS} group is not allowed")));
        }
        Ok(TransactionExtras::default())
    }
}
