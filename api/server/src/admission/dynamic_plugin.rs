//! Webhooks and policies among the phases of a write.

use async_trait::async_trait;
use serde_json::Value;
use trireme_kinds::{registry::Resource, status::Status};
use trireme_schema::json::Json;
use trireme_storage::model::Operation;

use super::{
    dynamic::{Dynamic, GROUP, Reinvocation, Request, marker_key},
    plan_error::PlanError,
    plugin::{Draft, Plugin, WriteRequest},
};
use crate::objects::{metadata, target::TransactionExtras};

/// In Kubernetes, a new object gets these only after its mutations.
const SERVERS_FIELDS: [&str; 2] = ["metadata.uid", "metadata.creationTimestamp"];

impl Dynamic {
    /// One round of mutations. Afterwards a new object can have another name than the target.
    pub(super) async fn mutate_draft(
        &self,
        write: &WriteRequest<'_>,
        request: &Request<'_>,
        draft: &mut Draft<'_>,
        reinvocation: &mut Reinvocation,
    ) -> Result<(), PlanError> {
        let object = &mut draft.object;
        if let Some(old) = draft.old {
            self.mutate(request, object, old, reinvocation).await?;
            metadata::carry_over(object, old);
            return Ok(());
        }
        let removed = SERVERS_FIELDS.map(|path| object.remove_at(path).unwrap_or_default());
        let base = metadata::text(object, "generateName").to_owned();
        let hidden_name = if draft.has_generated_name { object.remove_at("metadata.name") } else { None };
        let name = if draft.has_generated_name { "" } else { request.name };
        self.mutate(&Request { name, ..*request }, object, &Value::Null, reinvocation).await?;

        let namespace = metadata::text(object, "namespace");
        if !namespace.is_empty() && write.target.namespace.as_ref().is_some_and(|expected| expected != namespace) {
            return Err(Status::bad_request(
                "the namespace of the provided object does not match the namespace sent on the request",
            )
            .into());
        }
        draft.has_generated_name = metadata::name(object).is_empty();
        let name = match (metadata::name(object), hidden_name, metadata::text(object, "generateName")) {
            ("", Some(hidden), new_base) if new_base == base => hidden.text().to_owned(),
            ("", _, new_base) if !new_base.is_empty() => write.objects.generate_name(new_base),
            (name, ..) => name.to_owned(),
        };
        metadata::place_new(object, write.target.namespace.as_deref(), &name);
        for (path, value) in SERVERS_FIELDS.into_iter().zip(removed) {
            object.set(path, value);
        }
        Ok(())
    }
}

/// Checks that the mutations have left the name of a new object alone.
///
/// # Errors
/// [`PlanError::Renamed`] if the write can start over under the new name, or 400 if the name was in the path of the request.
pub fn check_name_unchanged(write: &WriteRequest<'_>, request: &Request<'_>, draft: &Draft<'_>) -> Result<(), PlanError> {
    let name = metadata::name(&draft.object);
    if draft.old.is_some() || name == write.target.name {
        return Ok(());
    }
    let in_path = write.name_in_path;
    if request.webhook_results.is_some() && in_path.is_empty() {
        return Err(PlanError::Renamed(name.to_owned()));
    }
    Err(Status::bad_request(format!("the name of the object ({name}) does not match the name on the URL ({in_path})")).into())
}

/// The write of the marker key, if objects of this resource configure webhooks or policies.
fn marker(resource: &Resource) -> TransactionExtras {
    let mut extras = TransactionExtras::default();
    if resource.group == GROUP {
        extras.operations.push(Operation::put(marker_key(), ""));
    }
    extras
}

/// Whether an update leaves the rules in a webhook configuration, a policy or a binding as they are.
fn has_same_rules(old: &Value, new: &Value) -> bool {
    old["spec"] == new["spec"] && old["webhooks"] == new["webhooks"]
}

#[async_trait]
impl Plugin for Dynamic {
    fn handles(&self, _resource: &Resource) -> bool {
        true
    }

    async fn review(&self, write: &WriteRequest<'_>, draft: &mut Draft<'_>) -> Result<(), PlanError> {
        if let Some(request) = &draft.dynamic_request {
            Dynamic::validate(self, request, &draft.object, draft.old.unwrap_or_default()).await?;
        }
        if write.target.resource.group == GROUP && !draft.old.is_some_and(|old| has_same_rules(old, &draft.object)) {
            draft.extras.extend(marker(&write.target.resource));
        }
        Ok(())
    }

    async fn release(&self, write: &WriteRequest<'_>, _object: &Value) -> Result<TransactionExtras, Status> {
        Ok(marker(&write.target.resource))
    }
}
