//! Applies the LimitRanges of a namespace to its pods and claims (Kubernetes' LimitRanger admission plugin).

use async_trait::async_trait;
use serde_json::Value;
use trireme_kinds::{
    builtin::quota::limits,
    registry::{Part, Resource},
    status::Status,
};

use super::plugin::{Draft, Plugin};
use crate::{
    metadata,
    write::{TransactionExtras, Write},
};

pub struct LimitRanger;

#[async_trait]
impl Plugin for LimitRanger {
    fn handles(&self, resource: &Resource) -> bool {
        resource.is_core("pods") || resource.is_core("persistentvolumeclaims")
    }

    async fn mutate(&self, write: &Write<'_>, draft: &mut Draft<'_>) -> Result<(), Status> {
        for range in ranges(write, draft) {
            limits::set_defaults(&range, &mut draft.object).map_err(|why| write.target.forbidden(&why))?;
        }
        Ok(())
    }

    async fn validate(&self, write: &Write<'_>, draft: &Draft<'_>) -> Result<TransactionExtras, Status> {
        for range in ranges(write, draft) {
            limits::check(&range, &draft.object).map_err(|why| write.target.forbidden(&why))?;
        }
        Ok(TransactionExtras::default())
    }
}

/// The ranges that apply to this write.
fn ranges(Write { server, target, .. }: &Write<'_>, draft: &Draft<'_>) -> impl Iterator<Item = Value> + use<> {
    let resizing_part = if target.resource.is_core("pods") { Part::Resize } else { Part::Main };
    let applies = draft.old.is_none_or(|old| draft.part == resizing_part && !metadata::is_being_deleted(old));
    let ranges = if applies { server.all_cached("", "limitranges", target.namespace.as_deref()) } else { Vec::new() };
    ranges.into_iter().map(|range| range.value())
}
