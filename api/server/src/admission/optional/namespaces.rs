//! The plug-ins that concern all kinds: NamespaceExists and AlwaysDeny.

use async_trait::async_trait;
use trireme_kinds::{
    names::BuiltIn,
    registry::{Resource, Scope},
    status::Status,
};

use crate::{
    admission::plugin::{Draft, Plugin, WriteRequest},
    objects::target::TransactionExtras,
};

pub struct NamespaceExists;

#[async_trait]
impl Plugin for NamespaceExists {
    fn handles(&self, resource: &Resource) -> bool {
        resource.scope == Scope::Namespaced
    }

    async fn validate(&self, write: &WriteRequest<'_>, _draft: &Draft<'_>) -> Result<TransactionExtras, Status> {
        self.check_delete(write).map(|()| TransactionExtras::default())
    }

    fn check_delete(&self, WriteRequest { objects, target, .. }: &WriteRequest<'_>) -> Result<(), Status> {
        match (target.namespace.as_deref(), objects.resource(BuiltIn::Namespaces)) {
            (Some(name), Some(namespaces)) if objects.cached(BuiltIn::Namespaces, name).is_none() => {
                Err(Status::not_found(namespaces, name))
            }
            _ => Ok(()),
        }
    }
}

pub struct AlwaysDeny;

#[async_trait]
impl Plugin for AlwaysDeny {
    fn handles(&self, _resource: &Resource) -> bool {
        true
    }

    async fn mutate(&self, write: &WriteRequest<'_>, _draft: &mut Draft<'_>) -> Result<(), Status> {
        self.check_delete(write)
    }

    fn check_delete(&self, write: &WriteRequest<'_>) -> Result<(), Status> {
        Err(write.target.forbidden("admission control is denying all modifications"))
    }
}
