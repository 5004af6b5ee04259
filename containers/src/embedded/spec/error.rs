//! Why a container cannot run on this machine as it is specified.

use std::path::PathBuf;

#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub enum ConfigurationError {
    #[error("no command specified")]
    NoCommand,
    #[error("unknown capability {name:?}")]
    UnknownCapability { name: String },
    #[error(
        "capability MKNOD cannot be added: this kernel cannot filter devices (CONFIG_CGROUP_BPF), so only a privileged \
         container may make device nodes"
    )]
    MknodNeedsDeviceFilter,
    #[error(
        "this kernel cannot filter devices (CONFIG_CGROUP_BPF), so the device {} must be writable and in /dev",
        .path.display()
    )]
    DeviceNeedsFilter { path: PathBuf },
}
