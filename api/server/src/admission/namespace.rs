//! New objects need a namespace that exists and is not being deleted (Kubernetes' NamespaceLifecycle admission plugin).

use async_trait::async_trait;
use trireme_kinds::{
    names::BuiltIn,
    registry::Resource,
    status::{Cause, Status},
};
use trireme_storage::model::Compare;

use super::plugin::{Draft, Plugin, WriteRequest};
use crate::objects::{
    Objects, keys,
    target::{TransactionExtras, WriteTarget},
};

/// These namespaces cannot be deleted.
const IMMORTAL_NAMESPACES: &[&str] = &["default", "kube-system", "kube-public"];

pub struct NamespaceLifecycle;

#[async_trait]
impl Plugin for NamespaceLifecycle {
    fn handles(&self, _resource: &Resource) -> bool {
        true
    }

    async fn mutate(&self, write: &WriteRequest<'_>, draft: &mut Draft<'_>) -> Result<(), Status> {
        if draft.old.is_none() {
            draft.extras.extend(check_namespace(write.objects, write.target)?);
        }
        Ok(())
    }

    fn check_delete(&self, WriteRequest { target, .. }: &WriteRequest<'_>) -> Result<(), Status> {
        if target.resource.is(BuiltIn::Namespaces) && IMMORTAL_NAMESPACES.contains(&target.name.as_str()) {
            return Err(Status::forbidden(&target.resource, &target.name, "this namespace may not be deleted"));
        }
        Ok(())
    }
}

/// Checks the namespace of a new object. The returned condition makes the write fail if the namespace changes before it.
fn check_namespace(objects: &Objects, target: &WriteTarget) -> Result<TransactionExtras, Status> {
    let (Some(namespace), Some(resource)) = (&target.namespace, objects.resource(BuiltIn::Namespaces)) else {
        return Ok(TransactionExtras::default());
    };
    let Some(cached) = objects.cached(BuiltIn::Namespaces, namespace) else {
        return Err(Status::not_found(resource, namespace));
    };
    if cached.field("status.phase") == Some("Terminating") {
        let why = format!("unable to create new content in namespace {namespace} because it is being terminated");
        let mut status = Status::forbidden(&target.resource, &target.name, &why);
        if let Some(details) = &mut status.details {
            details.causes.push(Cause {
                reason: "NamespaceTerminating".to_owned(),
                message: format!("namespace {namespace} is being terminated"),
                field: "metadata.namespace".to_owned(),
            });
        }
        return Err(status);
    }
    let key = keys::object_key(resource, None, namespace);
    Ok(TransactionExtras { compares: vec![Compare::mod_revision(key, cached.revision)], operations: Vec::new() })
}
