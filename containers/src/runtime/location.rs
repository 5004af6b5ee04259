//! Where a runtime keeps its containers and images, so that the agent can measure them.

use std::path::PathBuf;

/// Where the kernel counts what a running container uses. Cgroups are absolute in each hierarchy.
#[derive(Clone, Debug)]
pub struct ContainerLocation {
    pub cgroup: PathBuf,
    pub pod_cgroup: PathBuf,
    /// The container's first process.
    pub process: u32,
}

/// The directories may be on different file systems.
#[derive(Clone, Debug)]
pub struct StorageDirs {
    pub images: PathBuf,
    pub writable_layers: PathBuf,
}
