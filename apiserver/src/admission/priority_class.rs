//! At most one PriorityClass can be the global default (Kubernetes' Priority admission plugin).

use async_trait::async_trait;
use serde_json::Value;
use trireme_kinds::{registry::Resource, status::Status};

use super::plugin::{Draft, Plugin};
use crate::{
    ApiServer,
    store_error::status_of,
    write::{Target, TransactionExtras, Write},
};

pub struct SingleDefault;

#[async_trait]
impl Plugin for SingleDefault {
    fn handles(&self, resource: &Resource) -> bool {
        resource.is("scheduling.k8s.io", "priorityclasses")
    }

    /// Validation allows the prefix only for the classes that every cluster has.
    fn check_delete(&self, Write { target, .. }: &Write<'_>) -> Result<(), Status> {
        if target.name.starts_with("system-") {
            return Err(Status::forbidden(
                &target.resource,
                &target.name,
                "this is a system priority class and cannot be deleted",
            ));
        }
        Ok(())
    }

    async fn validate(&self, write: &Write<'_>, draft: &Draft<'_>) -> Result<TransactionExtras, Status> {
        check_default(write.server, &write.target, &draft.object).await.map(|()| TransactionExtras::default())
    }
}

/// Refuses a second default class.
async fn check_default(server: &ApiServer, target: &Target, class: &Value) -> Result<(), Status> {
    let resource = &target.resource;
    let is_default = |class: &Value| class.get("globalDefault") == Some(&Value::Bool(true));
    if !is_default(class) {
        return Ok(());
    }
    server.caches.read_barrier(&server.read_barrier).await.map_err(|error| status_of(&error))?;
    let snapshot = server.cache(resource)?.snapshot(server.caches.applied());
    let mut others = snapshot.iter(None, None).filter(|object| object.name() != target.name);
    match others.find(|object| is_default(&object.value())) {
        None => Ok(()),
        Some(other) => {
            let why = format!("PriorityClass {} is already marked as default. Only one default can exist", other.name());
            Err(Status::forbidden(resource, &target.name, &why))
        }
    }
}
