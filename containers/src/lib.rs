//! Runs containers on one machine, and keeps their images.
//!
//! The crate owns the [`runtime::Runtime`] trait and its implementations: the embedded runtime, a client of the CRI (containerd,
//! CRI-O), and a simulation. It defines what a pod network must do ([`network::PodNetwork`]); the `network` crate does it. It
//! never knows the Kubernetes API or the cluster. Start with `runtime/mod.rs`, then read `embedded/mod.rs`.
//!
//! The embedded runtime starts containers itself (`docs/decisions/016-own-container-start.md`), and pulls their images
//! (`docs/decisions/017-pulls-and-layers.md`). The streams of a command are pipes or a terminal between the command and the
//! agent: the shim only creates them and passes them on. A container's own output goes through its shim, which copies it to the
//! log and to the clients that are attached.
//!
//! - **Invariant**: containers belong to a shim, one process for each pod, and not to the agent. They continue when the agent
//!   restarts or loses every master, and the next agent adopts them (`docs/decisions/004-shim-per-pod.md`).
//! - **Invariant**: nothing of an image runs or is loaded before the container's command, and its links are resolved inside its
//!   root (`embedded/in_root.rs`).
//! - **Invariant**: nothing is deleted through a mount. The directories of pods are removed by `files.rs`, which stops at one.
//! - **Invariant**: a client that does not read its stream delays a container for a few seconds at most. Then it is detached.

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
