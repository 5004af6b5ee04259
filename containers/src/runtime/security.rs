//! Who a container's processes are, and what confines them.

use std::path::PathBuf;

#[derive(Clone, Debug, Default, serde::Serialize, serde::Deserialize)]
pub struct ContainerSecurity {
    pub privileged: bool,
    pub run_as_user: Option<i64>,
    pub run_as_group: Option<i64>,
    pub run_as_non_root: bool,
    pub supplemental_groups: Vec<i64>,
    pub read_only_root_filesystem: bool,
    pub no_new_privileges: bool,
    pub add_capabilities: Vec<String>,
    pub drop_capabilities: Vec<String>,
    #[serde(default)]
    pub seccomp: SeccompProfile,
    /// Whether the image's `/etc/group` is ignored (`supplementalGroupsPolicy: Strict`).
    #[serde(default)]
    pub strict_groups: bool,
    /// Whether all of `/proc` is visible and writable (`procMount: Unmasked`).
    #[serde(default)]
    pub unmasked_proc: bool,
    #[serde(default)]
    pub app_armor: AppArmorProfile,
    #[serde(default)]
    pub selinux: Option<SelinuxLabel>,
}

impl ContainerSecurity {
    /// The profile that applies. A privileged container may make every system call, whatever its profile.
    pub fn effective_seccomp(&self) -> &SeccompProfile {
        if self.privileged { &SeccompProfile::Unconfined } else { &self.seccomp }
    }

    /// Whether the paths of `protected_paths` are hidden or read-only.
    pub fn protects_paths(&self) -> bool {
        !self.privileged && !self.unmasked_proc
    }
}

/// Which system calls a container may make (`securityContext.seccompProfile`).
#[derive(Clone, Debug, Default, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
pub enum SeccompProfile {
    /// All system calls.
    #[default]
    Unconfined,
    /// The runtime's default profile.
    RuntimeDefault,
    /// The profile in a file on the node.
    Localhost(PathBuf),
}

/// The AppArmor profile of a container (`securityContext.appArmorProfile`).
#[derive(Clone, Debug, Default, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
pub enum AppArmorProfile {
    /// The runtime's default profile if the machine has AppArmor, and else none.
    #[default]
    Unspecified,
    Unconfined,
    RuntimeDefault,
    /// The name of a profile that is loaded on the node.
    Localhost(String),
}

/// `seLinuxOptions`. The runtime chooses the parts that are empty.
#[derive(Clone, Debug, Default, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
pub struct SelinuxLabel {
    pub user: String,
    pub role: String,
    pub kind: String,
    pub level: String,
}

/// The numbers that a pod's users and groups have on the machine: the pod's 0 is `first`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
pub struct IdRange {
    pub first: u32,
    pub length: u32,
}

/// The user and the groups of a process, as its container sees them.
#[derive(Clone, Debug, Default, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
pub struct ContainerUser {
    pub user: u32,
    pub group: u32,
    pub groups: Vec<u32>,
}
