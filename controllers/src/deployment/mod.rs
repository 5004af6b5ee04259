//! Moves a Deployment's pods from one template to the next by scaling ReplicaSets, keeps their history, and reports progress.
//!
//! Watches Deployments, ReplicaSets and (for the Recreate strategy) pods. Owns the ReplicaSets with its controller reference that
//! its selector matches, and its own status. Each reconcile makes one pure decision, `plan::plan`, and then the writes that it
//! lists.

mod annotations;
mod conditions;
mod controller;
mod plan;
mod progress;
mod replica_sets;
mod rolling_update;
mod scaling;
mod strategy;

#[cfg(test)]
mod simulation;

pub use controller::{NAME, start};
