//! The HorizontalPodAutoscaler controller: sets the replicas of a workload by its metrics.
//!
//! `proposal.rs` turns one metric into a number of replicas, `history.rs` limits how fast they change, and `plan.rs` combines
//! both. None of them does I/O. As in Kubernetes, the history is only in memory: a new leader starts every stabilization window
//! again.

mod controller;
mod error;
mod history;
mod metric;
mod plan;
#[cfg(test)]
mod plan_tests;
mod pod_usage;
mod proposal;
mod requests;
#[cfg(test)]
mod tests;

pub(crate) use controller::{NAME, start};
