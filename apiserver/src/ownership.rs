//! Connects writes to [`trireme_schema::managed`], which keeps `metadata.managedFields`.

use trireme_kinds::registry::Part;
use trireme_schema::managed::FieldManager;

use crate::write::Write;

impl Write<'_> {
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
            now: self.server.clock.now(),
        }
    }
}

fn subresource_name(part: Part) -> &'static str {
    match part {
        Part::Main => "",
        Part::Status => "status",
        Part::EphemeralContainers => "ephemeralcontainers",
        Part::Resize => "resize",
        Part::Finalize => "finalize",
        Part::Approval => "approval",
    }
}
