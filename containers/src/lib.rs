//! Runs containers on one machine, and keeps their images.
//!
//! The crate owns the [`runtime::Runtime`] trait and its implementations: the embedded runtime, a client of the CRI (containerd,
//! CRI-O), and a simulation. It defines what a pod network must do ([`network::PodNetwork`]); the `network` crate does it. It
//! never knows the Kubernetes API or the cluster. Start with `runtime/mod.rs`, then read `embedded/mod.rs`.

#![deny(unsafe_code)]

pub mod choice;
pub mod cri;
pub mod embedded;
pub mod files;
pub mod firewall;
pub mod image;
pub mod machine;
pub mod mounts;
pub mod network;
mod overlay;
mod protected_paths;
pub mod resolv_conf;
pub mod runtime;
pub mod sysctl;
#[cfg(feature = "testing")]
pub mod testing;
pub mod usage;
