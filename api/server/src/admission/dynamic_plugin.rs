//! Webhooks and policies among the phases of a write.

use async_trait::async_trait;
use serde_json::Value;
use trireme_kinds::{registry::Resource, status::Status};
use trireme_schema::json::Json;
use trireme_storage::model::Operation;

use super::{
    dynamic::{Dynamic, GROUP, Interruption, Reinvocation, Request, marker_key},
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
    ) -> Result<(), Status> {
        let object = &mut draft.object;
        if let Some(old) = draft.old {
            self.mutate(request, object, old, reinvocation).await?;
            metadata::carry_over(object, old);
            return Ok(());
        }
        let removed = SERVERS_FIELDS.map(|path| object.remove_at(path).unwrap_or_default());
        let base = metadata::text(object, "generateName").to_owned();
        let hidden_name = draft.has_generated_name.then(|| object.remove_at("metadata.name")).flatten();
        let name = if draft.has_generated_name { "" } else { request.name };
        self.mutate(&Request { name, ..*request }, object, &Value::Null, reinvocation).await?;

        let namespace = metadata::text(object, "namespace");
        if !namespace.is_empty() && write.target.namespace.as_ref().is_some_and(|expected| expected != namespace) {
            return Err(Status::bad_request(
                "the namespace of the provided object does not match the namespace sent on the request",
            ));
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

/// Ends the plan if the mutations have renamed a new object: its key is then another one.
pub fn follow_renaming(write: &WriteRequest<'_>, request: &Request<'_>, draft: &Draft<'_>) -> Result<(), Status> {
    let name = metadata::name(&draft.object);
    match (request.attempts, write.name_in_path) {
        _ if draft.old.is_some() || name == write.target.name => Ok(()),
        (Some(attempts), "") => Err(attempts.interrupt(Interruption::Renamed(name.to_owned()))),
        (_, in_path) => {
            Err(Status::bad_request(format!("the name of the object ({name}) does not match the name on the URL ({in_path})")))
        }
    }
}

fn marker(resource: &Resource) -> TransactionExtras {
    let operations = (resource.group == GROUP).then(|| Operation::put(marker_key(), ""));
    TransactionExtras { operations: operations.into_iter().collect(), ..TransactionExtras::default() }
}

#[async_trait]
impl Plugin for Dynamic {
    fn handles(&self, _resource: &Resource) -> bool {
        true
    }

    async fn validate(&self, write: &WriteRequest<'_>, draft: &Draft<'_>) -> Result<TransactionExtras, Status> {
        if let Some(request) = &draft.dynamic_request {
            Dynamic::validate(self, request, &draft.object, draft.old.unwrap_or_default()).await?;
        }
        let keeps_rules = |old: &Value| ["spec", "webhooks"].iter().all(|field| old[field] == draft.object[field]);
        let changes_rules = write.target.resource.group == GROUP && !draft.old.is_some_and(keeps_rules);
        Ok(if changes_rules { marker(&write.target.resource) } else { TransactionExtras::default() })
    }

    async fn release(&self, write: &WriteRequest<'_>, _object: &Value) -> Result<TransactionExtras, Status> {
        Ok(marker(&write.target.resource))
    }
}
