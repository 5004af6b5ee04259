//! A custom object is written under the CRD that the request was decoded with, and a new one needs a CRD that is not
//! being deleted. The transaction checks that again, so an old schema prunes nothing, and no object appears after the cleanup.

use async_trait::async_trait;
use trireme_kinds::{registry::Resource, status::Status};
use trireme_storage::model::Compare;

use super::plugin::{Draft, Plugin, WriteRequest};
use crate::objects::{cache::CRDS, keys};

pub struct CrdLifecycle;

#[async_trait]
impl Plugin for CrdLifecycle {
    fn handles(&self, resource: &Resource) -> bool {
        resource.is_custom()
    }

    async fn mutate(&self, write: &WriteRequest<'_>, draft: &mut Draft<'_>) -> Result<(), Status> {
        let resource = &write.target.resource;
        let catalogue = write.objects.caches().catalogue();
        let name = resource.qualified_plural();
        let crd = catalogue.crd(&name).ok_or_else(Status::unknown_path)?;
        if !resource.has_crd_of(&crd.versions.stored) {
            return Err(Status::too_many_requests(format!("the CRD of {name} changed during the request; try again"), 1));
        }
        if crd.is_terminating && draft.old.is_none() {
            let why = "create not allowed while custom resource definition is terminating";
            return Err(Status::forbidden(resource, &write.target.name, why));
        }
        draft.extras.compares.push(Compare::mod_revision(format!("{}{CRDS}/{name}", keys::ROOT), crd.revision));
        Ok(())
    }
}
