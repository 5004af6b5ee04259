//! Who may write which part of a ResourceClaim's status. A driver reports on its devices, and must not be able to allocate them
//! or to speak for another driver. The permissions are for the subresources `binding` and `driver`, which exist only in roles.

use std::{
    collections::{BTreeSet, HashSet},
    sync::Arc,
};

use async_trait::async_trait;
use serde_json::Value;
use trireme_kinds::{
    features::Gate,
    names::BuiltIn,
    registry::{Part, Resource},
    status::Status,
};
use trireme_primitives::field::FieldError;
use trireme_schema::json::Json;

use super::plugin::{Draft, Plugin, WriteRequest};
use crate::{
    access::{
        Access,
        authorization::{Attributes, Decision},
    },
    caller::user::UserInfo,
    objects::target::TransactionExtras,
};

pub struct DeviceStatusPermissions {
    pub access: Arc<Access>,
}

#[async_trait]
impl Plugin for DeviceStatusPermissions {
    fn handles(&self, resource: &Resource) -> bool {
        resource.is(BuiltIn::ResourceClaims)
    }

    async fn validate(&self, write: &WriteRequest<'_>, draft: &Draft<'_>) -> Result<TransactionExtras, Status> {
        let is_on = write.objects.feature_gates().is_on(Gate::DRAResourceClaimGranularStatusAuthorization);
        if !is_on || draft.part != Part::Status {
            return Ok(TransactionExtras::default());
        }
        let Some(old) = draft.old else {
            return Ok(TransactionExtras::default());
        };
        let old = &old["status"];
        let new = &draft.object["status"];
        let mut errors = Vec::new();
        if old["allocation"] != new["allocation"] || old["reservedFor"].items() != new["reservedFor"].items() {
            errors.extend(self.check_binding(write).await?);
        }
        // The statuses of devices go with the allocation.
        if new.has("allocation") {
            for driver in changed_drivers(old, new) {
                errors.extend(self.check_driver(write, driver, allocated_node(&new["allocation"])).await?);
            }
        }
        if errors.is_empty() {
            return Ok(TransactionExtras::default());
        }
        Err(Status::invalid(&write.target.resource, &write.target.name, &errors))
    }
}

impl DeviceStatusPermissions {
    /// Devices belong to no namespace, so the right must be for the whole cluster.
    async fn check_binding(&self, write: &WriteRequest<'_>) -> Result<Option<FieldError>, Status> {
        let verb = verb_of(write);
        let right = Attributes { verb, subresource: "binding", ..on_claims(write) };
        Ok(self.refusal(&write.context.user, &right).await?.map(|why| {
            let needed = format!("resource=\"resourceclaims/binding\", verb=\"{verb}\"");
            let detail = format!("changing status.allocation or status.reservedFor requires {needed} permission: {why}");
            FieldError::forbidden("status.allocation", detail)
        }))
    }

    async fn check_driver(
        &self,
        write: &WriteRequest<'_>,
        driver: &str,
        node: Option<&str>,
    ) -> Result<Option<FieldError>, Status> {
        let user = &write.context.user;
        let mut verbs = Vec::new();
        if node.is_some_and(|node| user.is_account_on(node)) {
            verbs.push(format!("associated-node:{}", verb_of(write)));
        }
        verbs.push(format!("arbitrary-node:{}", verb_of(write)));
        let namespace = write.target.namespace.as_deref().unwrap_or_default();
        let mut refusals = Vec::new();
        for verb in &verbs {
            let right = Attributes { verb, subresource: "driver", namespace, name: driver, ..on_claims(write) };
            let Some(why) = self.refusal(user, &right).await? else { return Ok(None) };
            refusals.push(why);
        }
        let needed = format!("resource=\"resourceclaims/driver\", verb=\"[{}]\"", verbs.join(" "));
        let detail = format!("changing status.devices requires {needed} permission: {}", refusals[0]);
        Ok(Some(FieldError::forbidden("status.devices", detail)))
    }

    async fn refusal(&self, user: &UserInfo, right: &Attributes<'_>) -> Result<Option<String>, Status> {
        match self.access.authorize(user, right).await {
            Decision::Allow(_) => Ok(None),
            Decision::Deny(why) | Decision::NoOpinion(why) => Ok(Some(right.forbidden(&user.name, &why).message)),
            Decision::Failed(status) => Err(status),
        }
    }
}

/// Whether the writer has a scheduler's right to allocate devices.
pub async fn may_allocate(access: &Access, write: &WriteRequest<'_>) -> bool {
    let right = Attributes { verb: "update", subresource: "binding", ..on_claims(write) };
    access.authorize(&write.context.user, &right).await.is_allowed()
}

fn verb_of(write: &WriteRequest<'_>) -> &'static str {
    if write.is_patch { "patch" } else { "update" }
}

fn on_claims<'a>(write: &WriteRequest<'a>) -> Attributes<'a> {
    let resource = &write.target.resource;
    Attributes { group: &resource.group, version: &resource.version, resource: &resource.plural, ..Attributes::default() }
}

/// The drivers whose entries in `devices` are added, changed or removed.
fn changed_drivers<'a>(old: &'a Value, new: &'a Value) -> BTreeSet<&'a str> {
    let [old, new] = [old, new].map(|status| status["devices"].items().iter().collect::<HashSet<&Value>>());
    old.symmetric_difference(&new).copied().map(|device| device["driver"].text()).collect()
}

/// The node of an allocation for a single one, in the form that the scheduler writes.
fn allocated_node(allocation: &Value) -> Option<&str> {
    let [term] = allocation.at("nodeSelector.nodeSelectorTerms").items() else { return None };
    let ([], [field]) = (term["matchExpressions"].items(), term["matchFields"].items()) else { return None };
    let [node] = field["values"].items() else { return None };
    if field["key"] == "metadata.name" && field["operator"] == "In" { node.as_str() } else { None }
}
