//! Deletes pods whose claims do not, or no longer, tolerate the NoExecute taints of their devices (KEP-5055).
//!
//! Watches ResourceSlices, ResourceClaims, Pods, and DeviceTaintRules if they are switched on. Owns the condition
//! `EvictionInProgress` of the rules. The time of a toleration counts from the taint's `timeAdded`, so a new leader keeps it.

mod controller;
mod deadline;
mod pools;
mod rules;

#[cfg(test)]
mod tests;

pub use controller::{NAME, start};
