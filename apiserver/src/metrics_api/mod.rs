//! `metrics.k8s.io` and `custom.metrics.k8s.io`. A master asks the node agents when a client asks it, and stores nothing.
//!
//! Invariant: the answer of a node counts only for that node, and for the pods that are bound to it.

mod agents;
pub mod custom;
mod exporters;
pub mod resources;
pub mod state;
mod summary;
pub mod usage;
