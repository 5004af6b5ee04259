//! A new custom object needs a CustomResourceDefinition that is not being deleted. The transaction checks that again, so no
//! object can appear after the cleanup has begun.

use async_trait::async_trait;
use trireme_kinds::{registry::Resource, status::Status};
use trireme_storage::model::Compare;

use super::plugin::{Draft, Plugin};
use crate::{cache::DEFINITIONS, keys, write::Write};

pub struct DefinitionLifecycle;

#[async_trait]
impl Plugin for DefinitionLifecycle {
    fn handles(&self, resource: &Resource) -> bool {
        resource.is_custom()
    }

    async fn mutate(&self, write: &Write<'_>, draft: &mut Draft<'_>) -> Result<(), Status> {
        if draft.old.is_some() {
            return Ok(());
        }
        let (resource, catalogue) = (&write.target.resource, write.server.caches.catalogue());
        let name = resource.qualified_plural();
        let definition = catalogue.definition(&name).filter(|definition| definition.versions.stored.scope == resource.scope);
        let definition = definition.ok_or_else(Status::unknown_path)?;
        if definition.is_terminating {
            let why = "create not allowed while custom resource definition is terminating";
            return Err(Status::forbidden(resource, &write.target.name, why));
        }
        draft.extras.compares.push(Compare::mod_revision(format!("{}{DEFINITIONS}/{name}", keys::ROOT), definition.revision));
        Ok(())
    }
}
