//! The values and rules of a pod, without I/O. [`plan`] decides what to do with a pod, and [`status`] what its status is.

pub mod admission;
pub mod allocation;
pub mod backoff;
pub mod conditions;
pub mod deadline;
pub mod desired;
pub mod downward_api;
mod ephemeral;
pub mod expansion;
#[cfg(test)]
pub mod fixture;
pub mod ledger;
pub mod model;
pub mod observed;
pub mod plan;
mod preemption;
pub mod qos;
pub mod resources;
pub mod restart_rules;
pub mod security;
pub mod status;
pub mod sysctl;
pub mod tracked;
