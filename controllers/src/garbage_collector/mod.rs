//! Deletes objects whose owners are gone, and completes foreground and orphan deletion.
//!
//! Watches the metadata of every resource that can be listed, watched and deleted. Owns the finalizers `foregroundDeletion` and
//! `orphan`, and the owner references of the objects that it orphans. It deletes a dependent only after live reads have shown
//! that all its owners are gone. If an owner cannot be looked up, nothing is deleted.

mod controller;
#[cfg(test)]
mod custom_kinds_tests;
mod decision;
mod graph;
mod live_objects;
mod monitors;

pub use controller::{NAME, start};
