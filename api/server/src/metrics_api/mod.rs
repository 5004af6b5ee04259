//! `metrics.k8s.io` and `custom.metrics.k8s.io`. A master asks the node agents when a client asks it, and stores nothing.
//!
//! Invariant: the response of a node counts only for that node, and for the pods that are bound to it.
//!
//! Invariant: masters call no node while no client asks. The agents compute the rates, and scrape their own pods.

mod agents;
pub mod custom;
mod exporters;
pub mod resources;
pub mod state;
mod summary;
pub mod usage;
