//! Volumes, claims and the group storage.k8s.io.

pub mod claim_spec;
pub mod driver_name;
pub mod sources;
mod storage_class;

use crate::kind::Kind;

pub(super) fn kinds() -> Vec<Kind> {
    vec![storage_class::kind()]
}
