//! The PVCs of pods. [`view`] has the PVCs, volumes and classes, and [`topology`] says which nodes reach a volume. The filters
//! in `plugins/volume_filters.rs` use both. A pod whose PVCs are not bound yet stays assumed on its node (`awaiting_volumes.rs`).

pub mod csi;
pub mod error;
pub mod topology;
pub mod view;
