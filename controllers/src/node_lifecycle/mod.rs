//! Handles the life cycle of nodes: heartbeats, conditions, taints, and the eviction of pods from lost nodes.
//!
//! Watches Nodes, Leases and Pods. Owns the `node.kubernetes.io/…` taints that follow from conditions, the conditions of nodes
//! that stopped sending heartbeats, and the Ready condition of their pods. [`taint_eviction`] acts on the taints, whichever
//! client set them.

mod controller;
mod health;
mod monitor;
mod overload;
mod pod_index;
pub mod taint_eviction;
mod taints;
mod tolerations;
mod zones;

#[cfg(test)]
mod tests;

pub use controller::{NAME, start};
pub use health::is_unknown;
pub use monitor::{mark_not_ready, mark_unknown};
pub use pod_index::{PodIndex, node_of};
pub use taints::{UNREACHABLE, is_out_of_service};
pub use zones::{ZoneKey, zone_of};
