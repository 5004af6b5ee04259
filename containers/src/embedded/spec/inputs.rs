//! What a container's configuration depends on beside its records.

use std::path::PathBuf;

/// The machine and this process, as far as the configuration depends on them.
#[derive(Clone, Debug)]
pub struct HostInfo {
    /// Whether the machine has only cgroup v2.
    pub unified_cgroups: bool,
    /// Whether the kernel keeps a container from the devices that it may not use.
    pub filters_devices: bool,
    /// Whether the kernel can limit swap together with memory.
    pub limits_swap: bool,
    /// The machine's devices, for privileged containers.
    pub devices: Vec<Device>,
    /// This process's capabilities, one bit each. A container can get no others.
    pub capabilities: u64,
    /// The paths that containers must not see.
    pub masked_paths: Vec<String>,
}

/// A device node of the machine.
#[derive(Clone, Debug)]
pub struct Device {
    pub path: PathBuf,
    pub kind: char,
    pub major: u64,
    pub minor: u64,
    pub mode: u32,
    pub user: u32,
    pub group: u32,
}

/// The files of a sandbox that each of its containers mounts.
#[derive(Clone, Debug, Default)]
pub struct SandboxFiles {
    pub resolv_conf: Option<PathBuf>,
    pub hostname: Option<PathBuf>,
    pub shared_memory: PathBuf,
}
