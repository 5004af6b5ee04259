//! Attaches the volumes of pods to their nodes, and detaches them when no pod there needs them.
//!
//! Watches Pods, Nodes, claims, volumes, CSIDrivers and VolumeAttachments. Owns the VolumeAttachments that it names, and
//! `status.volumesAttached` of Nodes. A CSI driver does the work that a VolumeAttachment asks for. Volumes of iSCSI and Fibre
//! Channel have none: for them, the entry in the node's status is the permission to log in.
//!
//! A node adds a volume to `status.volumesInUse`, and mounts it if `status.volumesAttached` has it after that write. The
//! controller removes it from there only in a version of the Node that does not use it, and detaches it afterwards. No time limit
//! replaces the node's report: only the taint `out-of-service` or the deletion of the Node does.

mod controller;
mod demand;
mod holders;
mod node_state;
mod plan;
mod reports;
mod writes;

#[cfg(test)]
mod tests;

pub use controller::{NAME, start};
