//! Volumes, claims and the group storage.k8s.io.

mod attachment;
mod claim;
pub mod claim_spec;
pub mod classes;
mod columns;
mod csi;
pub mod driver_name;
pub mod protection;
pub mod sources;
mod storage_class;
mod volume;
mod volume_spec;

use crate::kind::Kind;

pub(super) fn kinds() -> Vec<Kind> {
    vec![
        attachment::kind(),
        claim::kind(),
        csi::capacity(),
        csi::driver(),
        csi::node(),
        storage_class::attributes_class(),
        storage_class::kind(),
        volume::kind(),
    ]
}
