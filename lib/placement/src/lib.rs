//! The rules on which the scheduler, the controllers and the nodes must agree: where a pod may run, which volume fits which claim,
//! what they know of zones and of each other's pods, and which fields of pods and budgets they read. The crate runs no loop. Start
//! at [`nodes`] or [`volumes`].

#![forbid(unsafe_code)]

pub mod disruption_budget;
pub mod eviction_marks;
pub mod federation;
pub mod local_volumes;
pub mod nodes;
pub mod pod_claims;
pub mod pod_summary;
pub mod resource_claims;
pub mod self_fencing;
pub mod single_writer;
pub mod traffic;
pub mod volumes;
pub mod zones;
