//! Which writes are exempt from the size limit of the store.
//!
//! A full store must be repairable, and the cluster must stay up meanwhile. Several of the writes that this needs make an object
//! larger: a graceful delete adds a time, and a node reports that the containers of a deleted pod have ended.

use trireme_kinds::registry::Resource;

use crate::{
    caller::context::{Origin, RequestContext},
    objects::{metadata, target::Current},
    write::plan::{PlannedChange, WriteKind},
};

/// Removing a finalizer can add an entry to the managed fields. A write that adds more than this does something else as well.
const FINALIZER_GROWTH_LIMIT_BYTES: usize = 1024;

/// By how many bytes a write may grow its object although the store is full; `None` if it is not exempt.
pub fn exempt_growth_bytes(
    context: &RequestContext,
    resource: &Resource,
    kind: WriteKind,
    change: &PlannedChange,
    current: Option<&Current>,
) -> Option<usize> {
    let PlannedChange::Put(object) = change else { return Some(usize::MAX) };
    let is_node = context.node_name().is_some();
    let is_heartbeat = is_node && !resource.is_custom() && matches!(&*resource.plural, "nodes" | "leases");
    // Only the leader itself is fenced without being a control loop. It writes the first objects and the default roles.
    let is_leader = context.origin == Origin::Client && context.fence.is_some();
    if kind == WriteKind::Delete || is_heartbeat || is_leader {
        return Some(usize::MAX);
    }
    let current = current?;
    if is_node || context.origin != Origin::Client {
        return Some(usize::MAX);
    }
    let removes_finalizer = metadata::finalizers(object).len() < metadata::finalizers(&current.value).len();
    removes_finalizer.then_some(FINALIZER_GROWTH_LIMIT_BYTES)
}
