//! Pod, and the pod spec that all kinds with a pod template share. Start with `description.rs`.

pub mod amounts;
mod annotations;
pub mod binding;
pub(super) mod changes;
mod create;
mod defaults;
mod description;
mod device_status;
mod resize;
mod row;
mod spec;
mod status;
pub(super) mod template;
mod update;
pub(super) mod warnings;

use crate::kind::Kind;

pub(super) fn kinds() -> Vec<Kind> {
    vec![description::kind(), template::kind()]
}
