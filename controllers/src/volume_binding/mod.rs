//! Binds PersistentVolumeClaims to PersistentVolumes, asks provisioners for missing volumes, and releases the volumes of deleted
//! claims.
//!
//! A binding is four writes: the volume's `claimRef`, the claim's `volumeName`, the volume's phase and the claim's phase. The
//! first one decides, because only one writer can change a version of the volume.

mod claim_plan;
mod controller;
mod migration;
mod volume_plan;

pub use controller::{NAME, start};
