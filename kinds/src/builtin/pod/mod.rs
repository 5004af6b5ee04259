//! Pod, and the pod spec that all kinds with a pod template share.

pub mod amounts;
pub mod binding;

use crate::kind::Kind;

pub(super) fn kinds() -> Vec<Kind> {
    vec![]
}
