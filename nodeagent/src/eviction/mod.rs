//! Evicts pods when the node runs short of a resource, or when they exceed their storage limits (`pkg/kubelet/eviction`).
//!
//! `monitor`, `ranking` and `limits` decide without I/O. `manager` measures and acts.

mod limits;
pub mod manager;
mod monitor;
mod ranking;
