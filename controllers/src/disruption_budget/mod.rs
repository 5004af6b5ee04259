//! Counts how many pods each PodDisruptionBudget allows to evict. The API server's eviction subresource enforces that number.
//!
//! Watches budgets, Pods and their owners. Owns the status of budgets, together with the API server.
//!
//! **Invariant:** a cache that lags behind does not hand out a used disruption again. An eviction lists its pod in
//! `disruptedPods`, a listed pod is not healthy, and the status is written only if the budget has not changed since it was read.

mod controller;
mod covered_pods;
mod owners;
mod stale_targets;
mod status;
#[cfg(test)]
mod tests;

pub use controller::{NAME, start};
