//! The masters' half of the built-in provisioner, whose volumes are directories on one node. It creates, expands and deletes
//! their PersistentVolumes. [`trireme_placement::local_volumes`] describes the half of the nodes.

mod controller;
mod plan;

pub use controller::{NAME, start};
