//! A claim can only grow if its StorageClass allows it (Kubernetes' PersistentVolumeClaimResize admission plugin). Validation has
//! checked that it is bound.

use async_trait::async_trait;
use serde_json::Value;
use trireme_kinds::{builtin::storage::classes::storage_class, names::BuiltIn, registry::Resource, status::Status};
use trireme_primitives::quantity::Quantity;
use trireme_schema::json::Json;

use super::plugin::{Draft, Plugin, WriteRequest};
use crate::objects::target::TransactionExtras;

const REFUSAL: &str =
    "only dynamically provisioned pvc can be resized and the storageclass that provisions the pvc must support resize";

pub struct ClaimResize;

#[async_trait]
impl Plugin for ClaimResize {
    fn handles(&self, resource: &Resource) -> bool {
        resource.is(BuiltIn::PersistentVolumeClaims)
    }

    async fn validate(&self, write: &WriteRequest<'_>, draft: &Draft<'_>) -> Result<TransactionExtras, Status> {
        if let Some(old) = draft.old.filter(|old| requested_size(&draft.object) > requested_size(old)) {
            let class = storage_class(old).and_then(|name| write.objects.cached(BuiltIn::StorageClasses, name));
            if !class.is_some_and(|class| class.value()["allowVolumeExpansion"].flag()) {
                return Err(write.target.forbidden(REFUSAL));
            }
        }
        Ok(TransactionExtras::default())
    }
}

fn requested_size(claim: &Value) -> Quantity {
    Quantity::parse(claim.at("spec.resources.requests.storage").text()).unwrap_or_default()
}
