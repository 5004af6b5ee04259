//! OwnerReferencesPermissionEnforcement: an owner lets the garbage collector delete an object, and an object can keep its owner
//! from being deleted. So both need the right to do the same directly.

use std::sync::Arc;

use async_trait::async_trait;
use serde_json::Value;
use trireme_kinds::{
    names::BuiltIn,
    registry::{Part, Resource, Scope},
    status::Status,
};
use trireme_schema::json::Json;

use crate::{
    access::{Access, authorization::Attributes},
    admission::plugin::{Draft, Plugin, WriteRequest},
    objects::target::TransactionExtras,
};

const OWNERS: &str = "metadata.ownerReferences";

pub struct OwnerPermissions {
    pub access: Arc<Access>,
}

#[async_trait]
impl Plugin for OwnerPermissions {
    fn handles(&self, _resource: &Resource) -> bool {
        true
    }

    async fn validate(&self, write: &WriteRequest<'_>, draft: &Draft<'_>) -> Result<TransactionExtras, Status> {
        let target = write.target;
        let owners = draft.object.at(OWNERS).items();
        let before = draft.old.map_or(&[][..], |old| old.at(OWNERS).items());
        if owners == before || target.resource.is(BuiltIn::Pods) && draft.part == Part::Status {
            return Ok(TransactionExtras::default());
        }
        let namespace = target.namespace.as_deref().unwrap_or_default();
        let deletion = Attributes { verb: "delete", ..about(&target.resource, namespace, &target.name) };
        if draft.old.is_some() && !self.may(write, &deletion).await {
            return Err(target.forbidden("cannot set an ownerRef on a resource you can't delete: , <nil>"));
        }
        for owner in owners
            .iter()
            .filter(blocks_deletion)
            .filter(|owner| before.iter().filter(blocks_deletion).all(|old| old["uid"] != owner["uid"]))
        {
            self.check_blocking(write, namespace, owner).await?;
        }
        Ok(TransactionExtras::default())
    }
}

fn about<'a>(resource: &'a Resource, namespace: &'a str, name: &'a str) -> Attributes<'a> {
    let namespace = if resource.scope == Scope::Namespaced { namespace } else { "" };
    let Resource { group, version, plural, .. } = resource;
    Attributes { group, version, resource: plural, namespace, name, ..Attributes::default() }
}

impl OwnerPermissions {
    async fn may(&self, write: &WriteRequest<'_>, attributes: &Attributes<'_>) -> bool {
        self.access.authorize(&write.context.user, attributes).await.is_allowed()
    }

    async fn check_blocking(&self, write: &WriteRequest<'_>, namespace: &str, owner: &Value) -> Result<(), Status> {
        let api_version = owner["apiVersion"].text();
        let kind = owner["kind"].text();
        let catalogue = write.objects.caches().catalogue();
        let resource = catalogue.registry.of_kind(api_version, kind);
        let any = Attributes { group: "*", version: "*", resource: "*", name: "*", ..Attributes::default() };
        let of_owner = resource.map_or(any, |resource| about(resource, namespace, owner["name"].text()));
        if self.may(write, &Attributes { verb: "update", subresource: "finalizers", ..of_owner }).await {
            return Ok(());
        }
        let why = match resource {
            Some(_) => "if an ownerReference refers to a resource you can't set finalizers on: , <nil>".to_owned(),
            None => format!(
                "in this case because cannot find RESTMapping for APIVersion {api_version} Kind {kind}: no matches for kind {kind:?} in \
                 version {api_version:?}"
            ),
        };
        Err(write.target.forbidden(&format!("cannot set blockOwnerDeletion {why}")))
    }
}

fn blocks_deletion(owner: &&Value) -> bool {
    owner["blockOwnerDeletion"].flag()
}
