//! At most one PriorityClass can be the global default (Kubernetes' Priority admission plugin).

use async_trait::async_trait;
use serde_json::Value;
use trireme_kinds::{names::BuiltIn, registry::Resource, status::Status};

use super::plugin::{Draft, Plugin, WriteRequest};
use crate::objects::{
    Objects,
    target::{TransactionExtras, WriteTarget},
};

pub struct SingleDefault;

#[async_trait]
impl Plugin for SingleDefault {
    fn handles(&self, resource: &Resource) -> bool {
        resource.is(BuiltIn::PriorityClasses)
    }

    /// Validation allows the prefix only for the classes that every cluster has.
    fn check_delete(&self, WriteRequest { target, .. }: &WriteRequest<'_>) -> Result<(), Status> {
        if target.name.starts_with("system-") {
            return Err(Status::forbidden(
                &target.resource,
                &target.name,
                "this is a system priority class and cannot be deleted",
            ));
        }
        Ok(())
    }

    async fn validate(&self, write: &WriteRequest<'_>, draft: &Draft<'_>) -> Result<TransactionExtras, Status> {
        check_default(write.objects, write.target, &draft.object).await.map(|()| TransactionExtras::default())
    }
}

/// Refuses a second default class.
async fn check_default(objects: &Objects, target: &WriteTarget, class: &Value) -> Result<(), Status> {
    let resource = &target.resource;
    if !is_global_default(class) {
        return Ok(());
    }
    objects.catch_up().await?;
    let snapshot = objects.cache(resource)?.snapshot(objects.caches().applied());
    let mut others = snapshot.iter(None, None).filter(|object| object.name() != target.name);
    match others.find(|object| is_global_default(&object.value())) {
        None => Ok(()),
        Some(other) => {
            let why = format!("PriorityClass {} is already marked as default. Only one default can exist", other.name());
            Err(Status::forbidden(resource, &target.name, &why))
        }
    }
}

fn is_global_default(class: &Value) -> bool {
    class.get("globalDefault") == Some(&Value::Bool(true))
}
