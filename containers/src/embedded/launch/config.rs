//! The parts of an OCI configuration that the shim reads. `spec` writes it.

use std::path::PathBuf;

use oci_spec::runtime::LinuxSeccomp;
use serde::Deserialize;

use crate::embedded::{cgroup::DeviceRule, edits::Hook};

#[derive(Debug, Deserialize)]
pub struct Configuration {
    pub process: Process,
    pub root: RootDir,
    pub mounts: Vec<Mount>,
    #[serde(default)]
    pub hooks: Hooks,
    pub linux: Linux,
}

#[derive(Debug, Default, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct Hooks {
    pub create_container: Vec<Hook>,
}

#[derive(Debug, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Process {
    pub user: User,
    pub args: Vec<String>,
    pub env: Vec<String>,
    pub cwd: PathBuf,
    pub capabilities: Capabilities,
    pub oom_score_adj: i32,
    #[serde(default)]
    pub no_new_privileges: bool,
    pub apparmor_profile: Option<String>,
}

#[derive(Debug, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct User {
    pub uid: u32,
    pub gid: u32,
    pub additional_gids: Vec<u32>,
}

/// The effective and the permitted set are the same.
#[derive(Debug, Deserialize)]
pub struct Capabilities {
    pub bounding: Vec<String>,
}

#[derive(Debug, Deserialize)]
pub struct RootDir {
    pub readonly: bool,
}

#[derive(Debug, Deserialize)]
pub struct Mount {
    pub destination: PathBuf,
    #[serde(rename = "type")]
    pub kind: String,
    pub source: PathBuf,
    pub options: Vec<String>,
}

#[derive(Debug, Default, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct Linux {
    pub cgroups_path: PathBuf,
    pub namespaces: Vec<Namespace>,
    /// At most one, which starts at 0. Groups are mapped in the same way.
    pub uid_mappings: Vec<IdMapping>,
    pub devices: Vec<Device>,
    pub resources: Resources,
    pub masked_paths: Vec<PathBuf>,
    pub readonly_paths: Vec<PathBuf>,
    pub seccomp: Option<LinuxSeccomp>,
}

#[derive(Debug, Deserialize)]
pub struct Namespace {
    #[serde(rename = "type")]
    pub kind: NamespaceKind,
    /// `None` for a new one.
    pub path: Option<PathBuf>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum NamespaceKind {
    Cgroup,
    Ipc,
    Mount,
    Network,
    Pid,
    User,
    Uts,
}

#[derive(Debug, Deserialize)]
pub struct IdMapping {
    #[serde(rename = "hostID")]
    pub host_id: u32,
}

#[derive(Debug, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Device {
    pub path: PathBuf,
    /// `b` or `c`.
    #[serde(rename = "type")]
    pub kind: char,
    pub major: u64,
    pub minor: u64,
    pub file_mode: u32,
    pub uid: u32,
    pub gid: u32,
}

#[derive(Debug, Default, Deserialize)]
pub struct Resources {
    pub devices: Vec<DeviceRule>,
}

impl Configuration {
    pub fn has_namespace(&self, kind: NamespaceKind) -> bool {
        self.linux.namespaces.iter().any(|namespace| namespace.kind == kind)
    }

    /// The number that a user or group of the container has on the machine.
    pub fn id_on_machine(&self, id: u32) -> u32 {
        self.linux.uid_mappings.first().map_or(id, |mapping| mapping.host_id.saturating_add(id))
    }
}
