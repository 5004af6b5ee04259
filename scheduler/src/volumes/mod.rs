//! The claims of pods. [`view`] has the claims, volumes and classes, and [`topology`] says which nodes reach a volume. The filters
//! in `plugins/volume_filters.rs` use both. A pod whose claims are not bound yet keeps its place on the node in `waiting_pods.rs`.

pub mod csi;
pub mod topology;
pub mod view;
