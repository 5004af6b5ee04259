//! Gives new claims, volumes and attribute classes a finalizer (Kubernetes' StorageObjectInUseProtection admission plugin). A
//! controller removes it.

use async_trait::async_trait;
use trireme_kinds::{builtin::storage::protection::finalizer_of, registry::Resource, status::Status};
use trireme_schema::json::Json;

use super::plugin::{Draft, Plugin, WriteRequest};

pub struct StorageProtection;

#[async_trait]
impl Plugin for StorageProtection {
    fn handles(&self, resource: &Resource) -> bool {
        finalizer_of(resource).is_some()
    }

    async fn mutate(&self, write: &WriteRequest<'_>, Draft { object, old, .. }: &mut Draft<'_>) -> Result<(), Status> {
        let Some(finalizer) = finalizer_of(&write.target.resource) else { return Ok(()) };
        if old.is_none() && !object.at("metadata.finalizers").texts().any(|name| name == finalizer) {
            object.push("metadata.finalizers", finalizer);
        }
        Ok(())
    }
}
