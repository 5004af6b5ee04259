//! The built-in runtime: our own store keeps the images, and one shim process owns each pod. The shim starts containers
//! itself (`launch/`), or with the OCI runtime that the pod's RuntimeClass names.
//!
//! It needs root and nothing else. Everything that must survive a restart of the agent is on disk or in the shims, so a new agent
//! adopts the pods that run. Start with `runtime.rs`, then read `state.rs` (what is on disk) and `shim/` (the process of a pod).

mod app_armor;
mod cdi;
mod cgroup;
mod child;
mod client;
mod config;
mod descriptors;
mod devices;
mod edits;
mod failure;
mod file_owner;
mod files;
mod handlers;
mod in_root;
mod kernel;
mod launch;
mod location;
mod mount;
mod os_error;
mod pod_cgroup;
mod processes;
mod protocol;
mod runtime;
mod sandbox;
mod sandboxes;
mod sealed_program;
mod seccomp;
mod shim;
mod signals;
mod spec;
mod state;
mod stop_signal;
mod streams;
mod users;

pub(crate) use self::pod_cgroup::set_node_limits;
pub use self::{
    config::EmbeddedConfig,
    pod_cgroup::{cgroup_root, remove_node_cgroup},
    runtime::EmbeddedRuntime,
    shim::shim_main,
};

/// The first argument that makes the `trireme` program a pod's shim instead of a command.
pub const SHIM: &str = "shim";
