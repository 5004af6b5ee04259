//! Runs the pods of a Job until enough of them have succeeded, or the Job has failed.
//!
//! Watches Jobs, Pods and Namespaces. Owns the Job's pods, their tracking finalizer, and the Job's status.
//!
//! **Invariant:** each pod is counted once, whenever it is deleted and wherever the controller stops (KEP-2307). A finished pod
//! is first listed in `uncountedTerminatedPods`, then loses its finalizer, and is counted once the cache shows it without one.

mod backoff;
pub(crate) mod conditions;
mod controller;
mod failure_policy;
mod index_set;
mod orphans;
mod plan;
mod pods;
mod progress;
mod scaling;
#[cfg(test)]
mod tests;
mod verdict;

pub use controller::{NAME, start};
