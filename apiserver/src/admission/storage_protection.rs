//! Gives new claims, volumes and attribute classes a finalizer (Kubernetes' StorageObjectInUseProtection admission plugin). The
//! leader removes it, in `reconcile/storage_protection.rs`.

use async_trait::async_trait;
use trireme_kinds::{builtin::storage::protection::Protection, registry::Resource, status::Status};
use trireme_schema::json::Json;

use super::plugin::{Draft, Plugin};
use crate::write::Write;

pub struct StorageProtection;

#[async_trait]
impl Plugin for StorageProtection {
    fn handles(&self, resource: &Resource) -> bool {
        Protection::of(resource).is_some()
    }

    async fn mutate(&self, write: &Write<'_>, Draft { object, old, .. }: &mut Draft<'_>) -> Result<(), Status> {
        if let Some(protection) = Protection::of(&write.target.resource).filter(|it| old.is_none() && !it.is_on(object)) {
            object.push("metadata.finalizers", protection.finalizer);
        }
        Ok(())
    }
}
