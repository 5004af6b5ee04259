//! Admin access reaches devices that others use. So only claims in namespaces with a label can have it.

use async_trait::async_trait;
use serde_json::Value;
use trireme_kinds::{names::BuiltIn, registry::Resource, status::Status};
use trireme_primitives::field::FieldError;
use trireme_schema::json::Json;

use super::plugin::{Draft, Plugin, WriteRequest};
use crate::objects::target::TransactionExtras;

const LABEL: &str = "resource.kubernetes.io/admin-access";
const REQUESTS: &str = "spec.devices.requests";
const RESULTS: &str = "status.allocation.devices.results";

pub struct DeviceAdminAccess;

#[async_trait]
impl Plugin for DeviceAdminAccess {
    fn handles(&self, resource: &Resource) -> bool {
        resource.is(BuiltIn::ResourceClaims) || resource.is(BuiltIn::ResourceClaimTemplates)
    }

    async fn validate(
        &self,
        WriteRequest { objects, target, .. }: &WriteRequest<'_>,
        draft: &Draft<'_>,
    ) -> Result<TransactionExtras, Status> {
        let added = match draft.old {
            // The spec of a template has the shape of a claim.
            None => first_use(&draft.object, REQUESTS).or_else(|| first_use(&draft.object["spec"], REQUESTS)),
            Some(old) => match first_use(&draft.object, RESULTS) {
                Some(path) if first_use(old, RESULTS).is_none() => Some(path),
                _ => None,
            },
        };
        let namespace = objects.cached(BuiltIn::Namespaces, target.namespace.as_deref().unwrap_or_default());
        match added {
            Some(path) if namespace.is_none_or(|namespace| namespace.value().at("metadata.labels")[LABEL] != "true") => {
                let why = format!("admin access to devices requires the `{LABEL}: true` label on the containing namespace");
                Err(Status::invalid(&target.resource, &target.name, &[FieldError::forbidden(path, why)]))
            }
            _ => Ok(TransactionExtras::default()),
        }
    }
}

/// The path of the first item with admin access.
fn first_use(claim: &Value, list: &str) -> Option<String> {
    let position = claim.at(list).items().iter().position(|item| item.get("exactly").unwrap_or(item)["adminAccess"].flag())?;
    Some(format!("{list}[{position}].adminAccess"))
}
