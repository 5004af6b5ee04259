//! Runs one pod of a DaemonSet on each node that is eligible for it.
//!
//! Watches DaemonSets, Pods, Nodes and ControllerRevisions. The controller ties each pod to its node by node affinity. The
//! scheduler binds it, so resources, ports and preemption work as for any other pod.

mod back_off;
mod controller;
mod eligibility;
mod observed;
mod plan;
mod pod;

#[cfg(test)]
mod tests;

pub use controller::{NAME, start};
