//! Puts a new quota or LimitRange in force on all masters at once, although their caches can be behind.
//!
//! A change of a namespace's limits also writes a marker key. A write that limits may concern succeeds only if the marker is no
//! newer than the caches that it was planned with. That costs one lookup of a key, and no round trip.

use async_trait::async_trait;
use serde_json::Value;
use trireme_kinds::{
    builtin::quota::usage,
    names::BuiltIn,
    registry::{Part, Resource, Scope},
    status::Status,
};
use trireme_schema::json::Json;
use trireme_storage::model::{Compare, CompareOrder, Operation};

use super::plugin::{Draft, Plugin, WriteRequest};
use crate::objects::{keys, target::TransactionExtras};

/// Must run before the plug-ins that read the limits.
pub struct StaleLimitsGuard;

fn marker_key(namespace: &str) -> String {
    format!("{}markers/limits/{namespace}", keys::ROOT)
}

/// Whether a write can raise what its namespace uses.
pub fn can_raise_usage(resource: &Resource, draft: &Draft<'_>) -> bool {
    draft.old.is_none()
        || matches!(draft.part, Part::Main | Part::Resize) && usage::depends_on_content(&resource.qualified_plural())
}

#[async_trait]
impl Plugin for StaleLimitsGuard {
    fn handles(&self, resource: &Resource) -> bool {
        resource.scope == Scope::Namespaced || resource.is(BuiltIn::Namespaces)
    }

    async fn mutate(&self, WriteRequest { objects, target, .. }: &WriteRequest<'_>, draft: &mut Draft<'_>) -> Result<(), Status> {
        if let Some(namespace) = target.namespace.as_deref()
            && can_raise_usage(&target.resource, draft)
        {
            let first_unseen = Compare::mod_revision(marker_key(namespace), objects.caches().applied().next());
            draft.extras.compares.push(Compare { order: CompareOrder::Less, ..first_unseen });
        }
        Ok(())
    }

    async fn validate(
        &self,
        WriteRequest { target, .. }: &WriteRequest<'_>,
        draft: &Draft<'_>,
    ) -> Result<TransactionExtras, Status> {
        let mut extras = TransactionExtras::default();
        let changes = |path| draft.old.is_none_or(|old| old.at(path) != draft.object.at(path));
        let has_limits = target.resource.is(BuiltIn::ResourceQuotas) || target.resource.is(BuiltIn::LimitRanges);
        if has_limits && (changes("spec") || changes("status.hard")) {
            extras.operations.extend(target.namespace.as_deref().map(|namespace| Operation::put(marker_key(namespace), "")));
        }
        Ok(extras)
    }

    async fn release(
        &self,
        WriteRequest { target, .. }: &WriteRequest<'_>,
        _object: &Value,
    ) -> Result<TransactionExtras, Status> {
        let mut extras = TransactionExtras::default();
        if target.resource.is(BuiltIn::Namespaces) {
            extras.operations.push(Operation::delete(marker_key(&target.name)));
        }
        Ok(extras)
    }
}
