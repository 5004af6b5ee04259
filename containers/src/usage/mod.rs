//! Reads what containers use from the kernel: cgroups, file systems and network interfaces. All functions block.

mod cgroups;
mod disk;
mod interfaces;

pub(crate) use self::cgroups::container_cgroup;
pub use self::{
    cgroups::{Cgroups, CpuDetails, Memory},
    disk::{FileSystem, TreeUsage, file_system, tree_usage},
    interfaces::{Interface, Traffic, interfaces},
};
