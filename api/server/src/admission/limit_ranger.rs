//! Applies the LimitRanges of a namespace to its pods and claims (Kubernetes' LimitRanger admission plugin).

use async_trait::async_trait;
use serde_json::Value;
use trireme_kinds::{
    builtin::quota::limits,
    names::BuiltIn,
    registry::{Part, Resource},
    status::Status,
};

use super::plugin::{Draft, Plugin, WriteRequest};
use crate::objects::{metadata, target::TransactionExtras};

pub struct LimitRanger;

#[async_trait]
impl Plugin for LimitRanger {
    fn handles(&self, resource: &Resource) -> bool {
        resource.is(BuiltIn::Pods) || resource.is(BuiltIn::PersistentVolumeClaims)
    }

    async fn mutate(&self, write: &WriteRequest<'_>, draft: &mut Draft<'_>) -> Result<(), Status> {
        for range in ranges(write, draft) {
            limits::set_defaults(&range, &mut draft.object).map_err(|why| write.target.forbidden(&why.to_string()))?;
        }
        Ok(())
    }

    async fn validate(&self, write: &WriteRequest<'_>, draft: &Draft<'_>) -> Result<TransactionExtras, Status> {
        for range in ranges(write, draft) {
            limits::check(&range, &draft.object).map_err(|why| write.target.forbidden(&why.to_string()))?;
        }
        Ok(TransactionExtras::default())
    }
}

/// The ranges that apply to this write.
fn ranges(WriteRequest { objects, target, .. }: &WriteRequest<'_>, draft: &Draft<'_>) -> impl Iterator<Item = Value> + use<> {
    let resizing_part = if target.resource.is(BuiltIn::Pods) { Part::Resize } else { Part::Main };
    let applies = draft.old.is_none_or(|old| draft.part == resizing_part && !metadata::is_being_deleted(old));
    let ranges = if applies { objects.all_cached(BuiltIn::LimitRanges, target.namespace.as_deref()) } else { Vec::new() };
    ranges.into_iter().map(|range| range.value())
}
