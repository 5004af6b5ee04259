//! Keeps the number of pods running that a ReplicaSet asks for. The controller is generic over the owner: it also runs for
//! ReplicationControllers (see [`crate::replication_controller`]).
//!
//! Watches the owners, Pods and Nodes. Owns the pods with its controller reference that its selector matches, and its own status.

mod controller;
mod owner;
mod plan;
mod ranking;
mod status;
mod status_write;

pub use controller::start;
pub use owner::{Condition, Counts, ReplicaOwner};
pub(crate) use ranking::{DELETION_COST, Spread, rank_for_deletion};
