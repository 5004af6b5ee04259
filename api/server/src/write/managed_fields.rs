//! Connects writes to [`trireme_schema::managed`], which keeps `metadata.managedFields`.

use serde_json::Value;
use trireme_kinds::{
    registry::Part,
    status::{Reason, Status},
};
use trireme_schema::{
    json::Json,
    managed::{FieldManager, MANAGED_FIELDS},
};

use crate::write::Write;

impl Write<'_> {
    /// Sets the managed fields of an object that is not applied.
    pub async fn update_managed_fields(&self, part: Part, live: Option<&Value>, new: &mut Value) -> Result<(), Status> {
        if self.converter().is_none() {
            self.field_manager(part).update(live, new);
            return Ok(());
        }
        let update = |manager: &FieldManager| {
            let mut new = new.clone();
            manager.update(live, &mut new);
            new
        };
        match self.with_field_manager(part, update).await {
            Ok(recorded) => *new = recorded,
            Err(busy) if busy.reason == Reason::TooManyRequests => return Err(busy),
            // As in Kubernetes, the write goes on with the previous managed fields.
            Err(_) => new.copy_from(live.unwrap_or_default(), MANAGED_FIELDS),
        }
        Ok(())
    }

    /// For a kind with a conversion webhook, `work` can be called several times.
    pub async fn with_field_manager<T>(&self, part: Part, work: impl Fn(&FieldManager) -> T) -> Result<T, Status> {
        let Some(converter) = self.converter() else { return Ok(work(&self.field_manager(part))) };
        let now = self.writer.objects.now();
        Box::pin(converter.with_other_versions(|versions| work(&FieldManager { versions, now, ..self.field_manager(part) })))
            .await
    }

    /// It calls no conversion webhook.
    pub fn field_manager(&self, part: Part) -> FieldManager<'_> {
        let resource = &self.target.resource;
        FieldManager {
            name: self.manager,
            subresource: subresource_name(part),
            api_version: &resource.api_version,
            kind: &resource.kind,
            object_type: &resource.object_type,
            reset_fields: resource.behaviour.reset_fields(part),
            versions: &*resource.behaviour,
            now: self.writer.objects.now(),
        }
    }
}

pub fn subresource_name(part: Part) -> &'static str {
    match part {
        Part::Main => "",
        Part::Status => "status",
        Part::EphemeralContainers => "ephemeralcontainers",
        Part::Resize => "resize",
        Part::Finalize => "finalize",
        Part::Approval => "approval",
    }
}
