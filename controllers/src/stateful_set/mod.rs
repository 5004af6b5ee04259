//! Runs the numbered pods of a StatefulSet, each with its own name and its own volume claims.
//!
//! Watches StatefulSets, Pods, PersistentVolumeClaims and ControllerRevisions. There are never two pods with one identity: the
//! identity is the pod's name, and the controller never forces a deletion. It never deletes a claim either. It only sets the
//! owner references that the retention policy asks for, and the garbage collector acts on them.

mod claims;
mod controller;
mod identity;
mod plan;
mod retention;
mod status;

#[cfg(test)]
mod tests;

pub use controller::{NAME, start};
