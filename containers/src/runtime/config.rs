//! What a runtime is told about a sandbox and a container. The embedded runtime stores these types, so a new field needs a
//! default.

use std::{collections::BTreeMap, net::IpAddr, path::PathBuf};

use super::security::{ContainerSecurity, IdRange, SelinuxLabel};

/// The pod of a sandbox or container. The runtime stores it, so that a restarted agent can adopt what runs.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash, PartialOrd, Ord, serde::Serialize, serde::Deserialize)]
pub struct PodIdentity {
    pub namespace: String,
    pub name: String,
    pub uid: String,
}

/// The settings of a sandbox: network namespace, address and cgroup of a pod.
#[derive(Clone, Debug, Default, serde::Serialize, serde::Deserialize)]
pub struct SandboxConfig {
    pub pod: PodIdentity,
    /// 0 for the pod's first sandbox, then one more for each replacement.
    pub attempt: u32,
    pub hostname: String,
    /// Whether the pod uses the node's network instead of its own namespace (`spec.hostNetwork`).
    pub host_network: bool,
    pub host_pid: bool,
    pub host_ipc: bool,
    pub share_process_namespace: bool,
    /// The content of `/etc/resolv.conf`. With `None`, the runtime writes no such file.
    pub dns: Option<DnsConfig>,
    pub sysctls: BTreeMap<String, String>,
    /// The directory of the pod's volumes. `None` if the pod also mounts volumes of other pods.
    #[serde(default)]
    pub volumes_directory: Option<PathBuf>,
    /// The directory of the containers' log files: `<log_directory>/<container>/<attempt>.log`.
    pub log_directory: PathBuf,
    pub labels: BTreeMap<String, String>,
    pub annotations: BTreeMap<String, String>,
    /// The parent cgroup of the pod, relative to the agent's cgroup root: `burstable/pod<uid>`.
    pub cgroup_parent: String,
    pub port_mappings: Vec<PortMapping>,
    #[serde(default)]
    pub resources: PodResources,
    #[serde(default)]
    pub bandwidth: Bandwidth,
    /// The handler of the pod's RuntimeClass. Empty for the runtime's default.
    #[serde(default)]
    pub runtime_handler: String,
    /// Whether a container of the pod is privileged.
    #[serde(default)]
    pub privileged: bool,
    /// The machine's user and group numbers that stand for the pod's, if it has a user namespace (`hostUsers: false`).
    #[serde(default)]
    pub user_namespace: Option<IdRange>,
    #[serde(default)]
    pub selinux: Option<SelinuxLabel>,
}

/// The limits of a pod's traffic. `None` means no limit.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
pub struct Bandwidth {
    /// To the pod.
    pub ingress_bits_per_second: Option<u64>,
    pub egress_bits_per_second: Option<u64>,
}

/// The limits of a pod's cgroup. `None` means no limit.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
pub struct PodResources {
    pub cpu_shares: Option<u64>,
    /// CPU time in each 100 ms.
    pub cpu_quota_us: Option<i64>,
    pub memory_limit_bytes: Option<i64>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
pub struct DnsConfig {
    pub servers: Vec<String>,
    pub searches: Vec<String>,
    pub options: Vec<String>,
}

#[derive(Clone, Debug, serde::Serialize, serde::Deserialize)]
pub struct PortMapping {
    /// `TCP`, `UDP` or `SCTP`.
    pub protocol: String,
    pub container_port: u16,
    pub host_port: u16,
    pub host_ip: Option<IpAddr>,
}

/// The settings of a container. All references and defaults are resolved.
#[derive(Clone, Debug, serde::Serialize, serde::Deserialize)]
pub struct ContainerConfig {
    pub name: String,
    /// The number of restarts before this instance.
    pub attempt: u32,
    /// The reference in the pod's spec. The image must be on the node.
    pub image: String,
    /// Overrides the image's entrypoint when not empty.
    pub command: Vec<String>,
    /// Overrides the image's command if this or `command` is not empty.
    pub args: Vec<String>,
    pub working_directory: Option<String>,
    pub environment: Vec<(String, String)>,
    pub mounts: Vec<Mount>,
    #[serde(default)]
    pub devices: Vec<BlockDevice>,
    #[serde(default)]
    pub host_devices: Vec<HostDevice>,
    /// Qualified names of the Container Device Interface, such as `vendor.com/gpu=0`.
    #[serde(default)]
    pub cdi_devices: Vec<String>,
    pub resources: ContainerResources,
    pub security: ContainerSecurity,
    pub stdin: bool,
    pub stdin_once: bool,
    pub tty: bool,
    /// The id of a container in the same sandbox whose processes this one sees. Without effect if the whole pod shares a process
    /// namespace.
    #[serde(default)]
    pub target_container: Option<String>,
    /// The name of the signal that stops the container, instead of the image's.
    #[serde(default)]
    pub stop_signal: Option<String>,
    /// Relative to the sandbox's log directory. The log has the CRI's format.
    pub log_path: PathBuf,
    pub labels: BTreeMap<String, String>,
    pub annotations: BTreeMap<String, String>,
}

#[derive(Clone, Debug, Default, serde::Serialize, serde::Deserialize)]
pub struct Mount {
    pub host_path: PathBuf,
    pub container_path: PathBuf,
    pub read_only: bool,
    pub propagation: MountPropagation,
    /// Whether the mounts below `host_path` are read-only too.
    #[serde(default)]
    pub recursive_read_only: bool,
    /// Whether the files belong to the pod, so that they may get its SELinux label.
    #[serde(default)]
    pub relabel: bool,
}

#[derive(Clone, Debug, serde::Serialize, serde::Deserialize)]
pub struct BlockDevice {
    pub host_path: PathBuf,
    pub container_path: PathBuf,
    pub read_only: bool,
}

impl BlockDevice {
    /// As the devices cgroup spells them.
    pub(crate) fn permissions(&self) -> &'static str {
        if self.read_only { "r" } else { "rwm" }
    }
}

/// A character or block device that a device plug-in gives to the container.
#[derive(Clone, Debug, Default, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
pub struct HostDevice {
    pub host_path: PathBuf,
    pub container_path: PathBuf,
    /// Any of `r` (read), `w` (write) and `m` (create the node).
    pub permissions: String,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
pub enum MountPropagation {
    #[default]
    Private,
    HostToContainer,
    Bidirectional,
}

/// The limits of a container's cgroup. `None` means no limit.
#[derive(Clone, Debug, Default, serde::Serialize, serde::Deserialize)]
pub struct ContainerResources {
    pub cpu_shares: Option<u64>,
    pub cpu_quota_us: Option<i64>,
    pub cpu_period_us: Option<u64>,
    pub memory_limit_bytes: Option<i64>,
    pub pids_limit: Option<i64>,
    pub oom_score_adj: i32,
    /// The limit in bytes for each size of huge pages that the machine has.
    #[serde(default)]
    pub huge_pages: BTreeMap<u64, u64>,
}
