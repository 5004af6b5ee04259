//! The settings of masters and node agents: from flags, `TRIREME_*` variables, or a file (see [`crate::settings::file`]).

pub mod audit;
pub mod authentication;
pub mod client_certificates;
pub mod duration_flag;
pub mod eviction;
pub mod file;
pub mod path_flag;
pub mod security;
pub mod snapshots;
pub mod store_size;
pub mod tokens;
pub mod unused;

use std::{
    net::{IpAddr, SocketAddr},
    path::{Path, PathBuf},
};

use anyhow::{Context, Error, Result};
use clap::{Args, ValueEnum};
use jiff::SignedDuration;
use serde::Serialize;
use trireme_containers::{
    choice::{CONTAINERD_SOCKET, RuntimeChoice},
    image::CONFIG_DIRS,
};
use trireme_controllers::address_pool::PoolRange;
use trireme_kinds::{features::FeatureGates, runtime_config::RuntimeConfig};
use trireme_localcluster::api_switches::ApiSwitches;
use trireme_nodeagent::{
    config::{ResourceAmounts, VOLUME_PLUGIN_DIR},
    pod::sysctl::SysctlPattern,
};
use trireme_output::MAX_DURATION_SECONDS;
use trireme_primitives::dns_settings::domain_name;
use trireme_primitives::{
    ip_cidr::IpCidr,
    member::{InitialMember, MemberId, cluster_id},
};
use trireme_scheduler::SchedulerConfig;

use self::{eviction::EvictionSettings, security::SecuritySettings, snapshots::SnapshotSettings, store_size::StoreSizeLimit};
use crate::parts::Part;

/// The settings of `trireme master`.
#[derive(Clone, Debug, Args, Serialize)]
#[serde(rename_all = "kebab-case")]
pub struct MasterSettings {
    /// This master's name, unique in the cluster.
    #[arg(long, env = "TRIREME_NAME", value_name = "NAME")]
    pub name: String,
    /// The availability zone that this master is in.
    #[arg(long, env = "TRIREME_ZONE", value_name = "ZONE")]
    pub zone: String,
    /// The directory for the Raft log, the state and the process's own files.
    #[arg(long, env = "TRIREME_DATA_DIR", value_name = "DIR")]
    pub data_dir: PathBuf,
    /// The cluster's id, in lower case letters, digits and hyphens. Must be the same on every master. A data directory of another
    /// cluster is rejected.
    #[arg(long, env = "TRIREME_CLUSTER_ID", value_name = "ID", value_parser = cluster_id)]
    pub cluster_id: String,
    /// All masters of the new cluster, including this one: `name=host:port` of their peer addresses, separated by commas.
    #[arg(long, env = "TRIREME_INITIAL_MEMBERS", value_name = "MEMBERS", value_delimiter = ',', required = true)]
    pub initial_members: Vec<InitialMember>,
    /// The directory with `ca.crt`, `api.crt`, `peer.crt` and `node-client.crt`, and their keys.
    #[arg(long, env = "TRIREME_PKI_DIR", value_name = "DIR")]
    pub pki_dir: PathBuf,
    /// The directory with the CA's key, if the key is on this machine. The master then renews its own certificates, and signs
    /// approved CertificateSigningRequests.
    #[arg(long, env = "TRIREME_AUTHORITY_DIR", value_name = "DIR")]
    pub authority_dir: Option<PathBuf>,
    /// Where to serve the Kubernetes API. May be given more than once, or as a list.
    #[arg(long, env = "TRIREME_LISTEN_API", value_name = "ADDRESS", value_delimiter = ',', default_value = "0.0.0.0:6443")]
    pub listen_api: Vec<SocketAddr>,
    /// The address at which clients and nodes reach this master's Kubernetes API.
    #[arg(long, env = "TRIREME_ADVERTISE_API", value_name = "HOST:PORT")]
    pub advertise_api: SocketAddr,
    /// A virtual IP for the control plane: an unused address in the masters' subnet, which always belongs to a working master.
    /// Must be the same on every master, and in their certificates.
    #[arg(long, env = "TRIREME_SHARED_ADDRESS", value_name = "IP")]
    pub shared_address: Option<IpAddr>,
    /// Where to listen for the other masters.
    #[arg(long, env = "TRIREME_LISTEN_PEER", value_name = "ADDRESS", default_value = "0.0.0.0:2380")]
    pub listen_peer: SocketAddr,
    /// Where to serve the etcd v3 API. Clients reach it at the host of `--advertise-api` with this port.
    #[arg(long, env = "TRIREME_LISTEN_CLIENT", value_name = "ADDRESS", default_value = "0.0.0.0:2379")]
    pub listen_client: SocketAddr,
    /// The hexadecimal id that `member add` printed. Only for a master that joins a running cluster.
    #[arg(long, env = "TRIREME_MEMBER_ID", value_name = "ID")]
    pub member_id: Option<MemberId>,
    /// Run a tie-breaker: a member of the Raft group that stores the data and votes, but serves no API and does not stay the
    /// leader. It needs only `ca.crt` and `peer.crt` with its key.
    #[arg(long, env = "TRIREME_TIE_BREAKER")]
    pub tie_breaker: bool,
    /// The CIDR of Services. For dual-stack, give an IPv4 and an IPv6 range, such as `10.96.0.0/12,fd00:10:96::/112`.
    #[arg(long, env = "TRIREME_SERVICE_CIDR", value_name = "CIDR", default_value = "10.96.0.0/12")]
    pub service_cidr: String,
    /// The ports that Services may have on the nodes. Must be the same on every master.
    #[arg(long, env = "TRIREME_SERVICE_NODE_PORT_RANGE", value_name = "FIRST-LAST", default_value = "30000-32767")]
    pub service_node_port_range: String,
    /// The CIDR of pods, from /8 to /24 for IPv4 and from /48 to /64 for IPv6. Each node gets a /24 or a /64 of it. For
    /// dual-stack, give one range of each family, such as `10.244.0.0/16,fd00:10:244::/48`.
    #[arg(long, env = "TRIREME_POD_CIDR", value_name = "CIDR", default_value = "10.244.0.0/16")]
    pub pod_cidr: String,
    /// The IP addresses for Services of type LoadBalancer: CIDRs or ranges such as `192.0.2.10-192.0.2.20`, separated by commas.
    /// Write `POOL=RANGE` for a named pool. Nothing else may use them. One node announces each address [default: such Services
    /// wait for another controller].
    #[arg(long, env = "TRIREME_LOAD_BALANCER_POOL", value_name = "RANGES", value_delimiter = ',')]
    pub load_balancer_pool: Vec<PoolRange>,
    /// Create the StorageClass `standard` if the cluster has no default class. Its volumes are on the nodes' own disks.
    #[arg(long, env = "TRIREME_DEFAULT_STORAGE_CLASS")]
    pub default_storage_class: bool,
    /// How long an old revision can still be read and watched before it is compacted, in seconds.
    #[arg(long, env = "TRIREME_HISTORY_SECONDS", value_name = "SECONDS", default_value_t = 300,
          value_parser = clap::value_parser!(u64).range(..=MAX_DURATION_SECONDS))]
    pub history_seconds: u64,
    /// The total size of all objects at which writes that grow the store are rejected, such as `2Gi`. The lowest limit of all
    /// masters applies [default: a fifth of the memory that this master may use].
    #[arg(long, env = "TRIREME_STORE_SIZE_LIMIT", value_name = "SIZE")]
    pub store_size_limit: Option<StoreSizeLimit>,
    /// How long an Event is kept after it was last written. Must be the same on every master.
    #[arg(long, env = "TRIREME_EVENT_TTL", value_name = "DURATION", default_value = "1h", value_parser = duration_flag::parse_positive)]
    pub event_ttl: SignedDuration,
    /// The DNS domain in the certificates of pods. Must be the same as on the nodes.
    #[arg(long, env = "TRIREME_CLUSTER_DOMAIN", value_name = "DOMAIN", default_value = "cluster.local", value_parser = domain_name)]
    pub cluster_domain: String,
    /// How long a node may miss heartbeats before it is marked NotReady, in seconds. The time is tripled while the heartbeats of
    /// many nodes are late.
    #[arg(long, env = "TRIREME_NODE_GRACE_SECONDS", value_name = "SECONDS", default_value_t = 40,
          value_parser = clap::value_parser!(u64).range(1..=MAX_DURATION_SECONDS))]
    pub node_grace_seconds: u64,
    /// Built-in components to disable: `scheduler`, `services`, `load-balancers`, `dns`, or controllers by name. Must be the same
    /// on every master and node.
    #[arg(long, env = "TRIREME_DISABLE", value_name = "PARTS", value_delimiter = ',')]
    pub disable: Vec<Part>,
    /// A KubeSchedulerConfiguration with the profiles of the scheduler. Must be the same on every master.
    #[arg(long, env = "TRIREME_SCHEDULER_CONFIG", value_name = "FILE")]
    pub scheduler_config: Option<PathBuf>,
    /// The directory with the executables and sockets that Provider objects may name. Must have the same content on every master.
    #[arg(long, env = "TRIREME_PROVIDER_DIR", value_name = "DIR", default_value = "/usr/local/lib/trireme/providers")]
    pub provider_dir: PathBuf,
    /// Marks a machine that was set up by `trireme init` or `join`. Other machines can then join through it, and administrators
    /// can upgrade it.
    #[arg(long, env = "TRIREME_MANAGED")]
    pub managed: bool,
    #[command(flatten)]
    #[serde(flatten)]
    pub snapshots: Box<SnapshotSettings>,
    #[command(flatten)]
    #[serde(flatten)]
    pub api_switches: ApiSwitches,
    #[command(flatten)]
    #[serde(flatten)]
    pub security: Box<SecuritySettings>,
    /// After how many log entries to take a snapshot and purge the log before it. For tests.
    #[arg(long, env = "TRIREME_SNAPSHOT_ENTRIES", value_name = "COUNT", hide = true,
          value_parser = clap::value_parser!(u64).range(1..))]
    #[serde(skip_serializing_if = "Option::is_none")]
    pub snapshot_entries: Option<u64>,
    /// How many log entries before a snapshot to keep. For tests.
    #[arg(long, env = "TRIREME_KEPT_ENTRIES", value_name = "COUNT", hide = true)]
    #[serde(skip_serializing_if = "Option::is_none")]
    pub kept_entries: Option<u64>,
}

pub fn parse_api_switches(switches: &ApiSwitches) -> Result<(RuntimeConfig, FeatureGates)> {
    let [versions, gates] = [&switches.runtime_config, &switches.feature_gates].map(|text| text.as_deref().unwrap_or_default());
    Ok((
        versions.parse().map_err(Error::msg).context("--runtime-config")?,
        gates.parse().map_err(Error::msg).context("--feature-gates")?,
    ))
}

pub fn read_scheduler_config(path: &Path) -> Result<SchedulerConfig> {
    let read = || SchedulerConfig::parse(&trireme_text::read_file(path)?).map_err(Error::msg);
    read().with_context(|| format!("--scheduler-config {}", path.display()))
}

impl MasterSettings {
    pub fn pod_cidrs(&self) -> Result<Vec<IpCidr>> {
        self.pod_cidr.split(',').map(|range| IpCidr::from_first(range.trim())).collect::<Result<_, _>>().context("--pod-cidr")
    }

    /// The address at which clients reach the etcd API: the one that it listens on or, if it listens on all, the host of the
    /// Kubernetes API. `port` is the bound port.
    pub fn advertised_client(&self, port: u16) -> SocketAddr {
        let own = self.listen_client.ip();
        SocketAddr::new(if own.is_unspecified() { self.advertise_api.ip() } else { own }, port)
    }
}

/// The settings of `trireme node`.
#[derive(Clone, Debug, Args, Serialize)]
#[serde(rename_all = "kebab-case")]
pub struct NodeSettings {
    /// This node's name, unique in the cluster.
    #[arg(long, env = "TRIREME_NAME", value_name = "NAME")]
    pub name: String,
    /// The availability zone that this node is in. Required without `--cloud-provider`.
    #[arg(long, env = "TRIREME_ZONE", value_name = "ZONE", required_unless_present = "cloud_provider")]
    pub zone: Option<String>,
    /// Run no pods until a Provider or a cloud controller manager has set the node's zone and addresses.
    #[arg(long, env = "TRIREME_CLOUD_PROVIDER", value_enum, value_name = "KIND")]
    pub cloud_provider: Option<CloudProvider>,
    /// The directory for the volumes, logs and containers of pods.
    #[arg(long, env = "TRIREME_DATA_DIR", value_name = "DIR")]
    pub data_dir: PathBuf,
    /// The masters' API addresses, as `host:port`, separated by commas. The node connects to the first master that responds, and
    /// discovers the others.
    #[arg(long, env = "TRIREME_MASTERS", value_name = "ADDRESSES", value_delimiter = ',', required = true)]
    pub masters: Vec<String>,
    /// The directory with `ca.crt`, `node.crt` and `node.key`.
    #[arg(long, env = "TRIREME_PKI_DIR", value_name = "DIR")]
    pub pki_dir: PathBuf,
    /// The directory with the CA's key, if the key is on this machine. The node then renews its own certificate.
    #[arg(long, env = "TRIREME_AUTHORITY_DIR", value_name = "DIR")]
    pub authority_dir: Option<PathBuf>,
    /// The address at which masters and other nodes reach this node.
    #[arg(long, env = "TRIREME_ADDRESS", value_name = "IP")]
    pub address: IpAddr,
    /// For dual-stack, the node's address in the other IP family. NodePorts and load balancers then work with both families.
    #[arg(long, env = "TRIREME_SECOND_ADDRESS", value_name = "IP")]
    pub second_address: Option<IpAddr>,
    /// The port of the node agent's kubelet API, which serves logs, exec and metrics.
    #[arg(long, env = "TRIREME_PORT", value_name = "PORT", default_value_t = 10250)]
    pub port: u16,
    /// The container runtime. `auto` chooses `cri` if its pod network is ready, and otherwise `embedded` or `hollow`.
    #[arg(long, env = "TRIREME_RUNTIME", value_enum, default_value_t = RuntimeChoice::Auto)]
    pub runtime: RuntimeChoice,
    /// The socket of containerd or CRI-O.
    #[arg(long, env = "TRIREME_CRI_SOCKET", value_name = "SOCKET", default_value = CONTAINERD_SOCKET)]
    pub cri_socket: PathBuf,
    /// The image store of the embedded runtime. Nodes on one machine may share it [default: `images` in the data directory].
    #[arg(long, env = "TRIREME_IMAGE_DIR", value_name = "DIR")]
    pub image_dir: Option<PathBuf>,
    /// Registries that the embedded runtime may reach over unverified HTTPS or, failing that, plain HTTP, separated by commas.
    #[arg(long, env = "TRIREME_INSECURE_REGISTRIES", value_name = "HOST[:PORT]", value_delimiter = ',')]
    pub insecure_registries: Vec<String>,
    /// Mirrors that the embedded runtime tries before a registry, separated by commas. They receive the registry's credentials.
    #[arg(long, env = "TRIREME_REGISTRY_MIRRORS", value_name = "REGISTRY=MIRROR", value_delimiter = ',', value_parser = mirror)]
    pub registry_mirrors: Vec<(String, String)>,
    /// Directories with a subdirectory for each registry, as containerd and Docker use them: `hosts.toml`, CA certificates and
    /// client certificates.
    #[arg(long, env = "TRIREME_REGISTRY_CONFIG_DIRS", value_name = "DIRS", value_delimiter = ',', default_values = CONFIG_DIRS)]
    pub registry_config_dirs: Vec<PathBuf>,
    /// The network namespace in which the embedded runtime pulls images, such as `/run/netns/NAME` [default: the node's
    /// namespace].
    #[arg(long, env = "TRIREME_PULL_NETWORK_NAMESPACE", value_name = "FILE")]
    pub pull_network_namespace: Option<PathBuf>,
    /// A kubelet's CredentialProviderConfig, or a directory of them: the programs that return credentials for private registries.
    #[arg(long, env = "TRIREME_IMAGE_CREDENTIAL_PROVIDER_CONFIG", value_name = "PATH")]
    pub image_credential_provider_config: Option<PathBuf>,
    /// The directory of the credential providers' programs.
    #[arg(long, env = "TRIREME_IMAGE_CREDENTIAL_PROVIDER_BIN_DIR", value_name = "DIR")]
    pub image_credential_provider_bin_dir: Option<PathBuf>,
    /// A directory of CNI configurations [default: use the built-in network].
    #[arg(long, env = "TRIREME_CNI_CONF_DIR", value_name = "DIR")]
    pub cni_conf_dir: Option<PathBuf>,
    /// Encrypt pod traffic with WireGuard, to other nodes that have this setting. Needs the built-in pod network.
    #[arg(long, env = "TRIREME_ENCRYPT_PODS", conflicts_with = "cni_conf_dir")]
    pub encrypt_pods: bool,
    /// Let pod traffic cross NAT between nodes, through WireGuard. Must be the same on every node.
    #[arg(long, env = "TRIREME_NAT_TRAVERSAL", requires = "encrypt_pods")]
    pub nat_traversal: bool,
    /// Keep connections open to the masters, through which they reach this node behind NAT or a firewall. `trireme join` sets
    /// this when it is needed.
    #[arg(long, env = "TRIREME_TUNNEL", requires = "managed")]
    pub tunnel: bool,
    /// Labels of the Node, as `key=value`, separated by commas. Kubernetes' own labels are allowed only if a kubelet may set
    /// them.
    #[arg(long, env = "TRIREME_LABELS", value_name = "LABELS", value_delimiter = ',')]
    pub labels: Vec<NodeLabel>,
    /// The directory of FlexVolume drivers.
    #[arg(long, env = "TRIREME_VOLUME_PLUGIN_DIR", value_name = "DIR", default_value = VOLUME_PLUGIN_DIR)]
    pub volume_plugin_dir: PathBuf,
    /// The maximum number of pods on the node.
    #[arg(long, env = "TRIREME_MAX_PODS", value_name = "COUNT", default_value_t = 110)]
    pub max_pods: u32,
    /// The capacity of the node, such as `cpu=2,memory=25%,ephemeral-storage=50Gi` [default: the whole machine].
    #[arg(long, env = "TRIREME_CAPACITY", value_name = "AMOUNTS")]
    pub capacity: Option<ResourceAmounts>,
    /// Resources reserved for the node agent and the container runtime, such as `cpu=100m,memory=256Mi`.
    #[arg(long, env = "TRIREME_KUBE_RESERVED", value_name = "AMOUNTS")]
    pub kube_reserved: Option<ResourceAmounts>,
    /// Resources reserved for the operating system and other programs, such as `cpu=500m,memory=1Gi`.
    #[arg(long, env = "TRIREME_SYSTEM_RESERVED", value_name = "AMOUNTS")]
    pub system_reserved: Option<ResourceAmounts>,
    /// How long pods may take to stop when the machine shuts down, such as `30s` [default: `30s` with `--self-fencing`, otherwise
    /// no graceful node shutdown].
    #[arg(long, env = "TRIREME_SHUTDOWN_GRACE_PERIOD", value_name = "DURATION", value_parser = duration_flag::parse)]
    pub shutdown_grace_period: Option<SignedDuration>,
    /// The final part of the shutdown grace period, which is reserved for critical pods. With `--self-fencing` and neither
    /// of the two settings, it is 10 seconds [default: 0s].
    #[arg(long, env = "TRIREME_SHUTDOWN_GRACE_PERIOD_CRITICAL_PODS", value_name = "DURATION",
          value_parser = duration_flag::parse)]
    pub shutdown_grace_period_critical_pods: Option<SignedDuration>,
    /// Stop the stateful pods when this node is cut off, so that they can start elsewhere. The value is the watchdog that
    /// resets the machine if that fails, such as `/dev/watchdog`. Use `without-watchdog` only to try it out.
    #[arg(long, env = "TRIREME_SELF_FENCING", value_name = "DEVICE")]
    pub self_fencing: Option<PathBuf>,
    #[command(flatten)]
    #[serde(flatten)]
    pub eviction: Box<EvictionSettings>,
    /// Kernel parameters that pods may set in addition to the safe ones, separated by commas. `net.core.*` allows all that start
    /// with `net.core.`. Use them at your own risk: they may disturb other pods.
    #[arg(long, env = "TRIREME_ALLOWED_UNSAFE_SYSCTLS", value_name = "PATTERNS", value_delimiter = ',')]
    pub allowed_unsafe_sysctls: Vec<SysctlPattern>,
    /// The DNS domain of Services and pods. Must be the same on every node.
    #[arg(long, env = "TRIREME_CLUSTER_DOMAIN", value_name = "DOMAIN", default_value = "cluster.local", value_parser = domain_name)]
    pub cluster_domain: String,
    /// Built-in components to disable, such as `dns`. Must be the same as on the masters.
    #[arg(long, env = "TRIREME_DISABLE", value_name = "PARTS", value_delimiter = ',')]
    pub disable: Vec<Part>,
    /// Marks a machine that was set up by `trireme init` or `join`. The masters then renew its certificate, and administrators
    /// can upgrade it.
    #[arg(long, env = "TRIREME_MANAGED")]
    pub managed: bool,
    /// How often the node renews its Lease, in seconds.
    #[arg(long, env = "TRIREME_HEARTBEAT_SECONDS", value_name = "SECONDS", default_value_t = 10,
          value_parser = clap::value_parser!(u64).range(1..=MAX_DURATION_SECONDS))]
    pub heartbeat_seconds: u64,
}

/// The only value that a kubelet still accepts.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum, Serialize)]
#[serde(rename_all = "kebab-case")]
pub enum CloudProvider {
    External,
}

fn mirror(text: &str) -> Result<(String, String), &'static str> {
    let hosts =
        text.split_once('=').filter(|(registry, mirror)| !registry.is_empty() && !mirror.is_empty() && !text.contains('/'));
    hosts
        .map(|(registry, mirror)| (registry.to_owned(), mirror.to_owned()))
        .ok_or("expected two hosts, as in docker.io=cache:5000")
}

/// A label that a node registers itself with.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NodeLabel {
    pub key: String,
    pub value: String,
}

impl std::str::FromStr for NodeLabel {
    type Err = Error;

    fn from_str(text: &str) -> Result<Self> {
        let (key, value) = text.split_once('=').with_context(|| format!("`{text}` is not of the form key=value"))?;
        if !trireme_primitives::node_labels::is_settable_by_node(key) {
            anyhow::bail!("a node may not give itself the label `{key}`: set it with `kubectl label node`");
        }
        Ok(Self { key: key.to_owned(), value: value.to_owned() })
    }
}

impl std::fmt::Display for NodeLabel {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{}={}", self.key, self.value)
    }
}

impl Serialize for NodeLabel {
    fn serialize<S: serde::Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_str(self)
    }
}
