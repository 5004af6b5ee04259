//! The settings of a node agent.

use std::{
    collections::BTreeMap,
    net::{IpAddr, Ipv4Addr, SocketAddr},
    path::PathBuf,
    sync::Arc,
    time::Duration,
};

use futures::future::BoxFuture;
use k8s_openapi::api::core::v1::{Service, Taint};
use tokio::runtime::Handle;
use tokio_util::sync::CancellationToken;
use trireme_controlloop::Informer;

use crate::{
    capacity::eviction_thresholds::{EvictionPolicy, EvictionThresholds},
    image_collection::policy::ImagePolicy,
    pod::sysctl::SysctlPattern,
    registry::provider::CredentialProvider,
};
pub use crate::{
    capacity::{
        allocatable::{Capacity, ResourceAmounts},
        machine::Machine,
    },
    fence::SelfFencingConfig,
    volume::provisioner::SizeLimits,
};

/// Where the kubelet looks for FlexVolume drivers.
pub const VOLUME_PLUGIN_DIR: &str = "/usr/libexec/kubernetes/kubelet-plugins/volume/exec";

/// The settings of one node agent. [`NodeAgentConfig::new`] has the kubelet's defaults.
#[derive(Clone)]
pub struct NodeAgentConfig {
    /// The name of the Node, and the node's host name.
    pub name: String,
    /// `topology.kubernetes.io/zone`; no label when empty.
    pub zone: String,
    /// `topology.kubernetes.io/region`; no label when empty.
    pub region: String,
    /// Labels in addition to the well-known ones.
    pub labels: BTreeMap<String, String>,
    /// Annotations of the Node. `None` removes one that an earlier process has set.
    pub annotations: BTreeMap<String, Option<String>>,
    /// Taints that the Node gets at its first registration.
    pub taints: Vec<Taint>,
    /// Whether a cloud provider completes the Node and owns its addresses (the kubelet's `--cloud-provider=external`).
    pub has_cloud_provider: bool,
    /// The node's address for other machines, and `status.hostIP` of its pods.
    pub node_ip: IpAddr,
    /// The node's address of the other IP version.
    pub second_node_ip: Option<IpAddr>,
    /// The address of the agent's HTTPS API.
    pub listen: SocketAddr,
    /// The TLS configuration of that API, which must verify client certificates. Without it, the API is not served.
    pub serving_tls: Option<Arc<rustls::ServerConfig>>,
    /// The directory of volumes, logs and hosts files. With `None`, as in hollow fleets, the agent writes nothing to disk.
    pub data_dir: Option<PathBuf>,
    pub volume_size_limits: SizeLimits,
    /// The directory of FlexVolume drivers.
    pub volume_plugin_dir: PathBuf,
    pub max_pods: u32,
    /// The thresholds for `MemoryPressure`, `DiskPressure` and `PIDPressure`.
    pub eviction_hard: EvictionThresholds,
    pub eviction: EvictionPolicy,
    pub image_policy: ImagePolicy,
    pub machine: Machine,
    /// Kernel parameters that pods may set in addition to the safe ones.
    pub allowed_unsafe_sysctls: Vec<SysctlPattern>,
    /// Overrides the machine's real capacity.
    pub capacity: Option<Capacity>,
    /// What pods must leave to the agent and the runtime.
    pub kube_reserved: ResourceAmounts,
    /// What pods must leave to the rest of the machine.
    pub system_reserved: ResourceAmounts,
    /// Cancel this when the machine shuts down. The agent then stops its pods, and ends.
    pub power_off: CancellationToken,
    pub shutdown_grace: ShutdownGrace,
    /// Needs `serving_tls`, because the agent serves its peers.
    pub self_fencing: Option<SelfFencingConfig>,
    /// The Services of the cluster, for the environment of containers and the address of the cluster's DNS. Simulated pods need
    /// none.
    pub services: Option<Arc<Informer<Service>>>,
    pub credential_providers: Arc<[CredentialProvider]>,
    /// The directory that records who has pulled each image. Agents that share images must share it. With `None`, every pod may
    /// use every image on the node.
    pub pull_records: Option<PathBuf>,
    pub cluster_domain: String,
    /// The node's own resolver settings, for `dnsPolicy: Default`.
    pub resolv_conf: PathBuf,
    /// How long the node counts as alive after a heartbeat (`spec.leaseDurationSeconds`).
    pub lease_duration: Duration,
    pub lease_renew_interval: Duration,
    /// How often the node's status is written on average if nothing has changed.
    pub status_report_interval: Duration,
    /// How often the node's conditions, the eviction thresholds and the pods' storage limits are checked.
    pub status_check_interval: Duration,
    /// How often a pod is checked without an event.
    pub resync_interval: Duration,
    /// How often the files of configMap, secret, downwardAPI and projected volumes are updated.
    pub volume_refresh_interval: Duration,
    /// A container's log file is rotated when it is larger than this.
    pub log_max_bytes: u64,
    /// The number of log files to keep for each container instance, including the current one.
    pub log_max_files: usize,
    /// `nodeInfo.kubeletVersion`.
    pub kubelet_version: String,
    /// Whether the agent sends its events to the API.
    pub sends_events: bool,
    /// The seed for random delays.
    pub seed: u64,
    /// Keeps the pods of one node from delaying the heartbeats of others in the same process. When a zone returns, all its pods
    /// have work at the same moment, which real nodes would do on their own CPUs. `None` for an agent that is alone in its
    /// process.
    pub pod_threads: Option<Handle>,
    pub more_metrics: Option<Arc<dyn MoreMetrics>>,
    /// Only for the metrics about its expiry.
    pub certificate_file: Option<PathBuf>,
    /// More paths of the agent's API. They decide themselves who may call, by the extension `Option<Identity>`.
    pub more_routes: axum::Router,
}

/// What other parts of the node add to `/metrics`.
pub trait MoreMetrics: std::fmt::Debug + Send + Sync {
    /// Names, descriptions and values.
    fn counters(&self) -> BoxFuture<'_, Vec<(&'static str, &'static str, u64)>>;
    /// The metrics of another process, as OpenMetrics text without its last line.
    fn text(&self) -> BoxFuture<'_, String>;
}

/// How long the pods may take to stop when the machine shuts down.
#[derive(Clone, Copy, Debug, Default)]
pub struct ShutdownGrace {
    /// With zero, the agent does not stop them.
    pub total: Duration,
    /// The last part of the total.
    pub critical_pods: Duration,
}

impl NodeAgentConfig {
    /// The kubelet's defaults, for a node with this name and address.
    pub fn new(name: impl Into<String>, node_ip: IpAddr) -> Self {
        Self {
            name: name.into(),
            zone: String::new(),
            region: String::new(),
            labels: BTreeMap::new(),
            annotations: BTreeMap::new(),
            taints: Vec::new(),
            has_cloud_provider: false,
            node_ip,
            second_node_ip: None,
            listen: SocketAddr::new(IpAddr::V4(Ipv4Addr::UNSPECIFIED), 10250),
            serving_tls: None,
            data_dir: None,
            volume_size_limits: SizeLimits::Enforced,
            volume_plugin_dir: PathBuf::from(VOLUME_PLUGIN_DIR),
            max_pods: 110,
            eviction_hard: EvictionThresholds::default(),
            eviction: EvictionPolicy::default(),
            image_policy: ImagePolicy::default(),
            machine: Machine::Shared,
            allowed_unsafe_sysctls: Vec::new(),
            capacity: None,
            kube_reserved: ResourceAmounts::default(),
            system_reserved: ResourceAmounts::default(),
            power_off: CancellationToken::new(),
            shutdown_grace: ShutdownGrace::default(),
            self_fencing: None,
            services: None,
            credential_providers: Arc::default(),
            pull_records: None,
            cluster_domain: "cluster.local".to_owned(),
            resolv_conf: PathBuf::from("/etc/resolv.conf"),
            lease_duration: Duration::from_secs(40),
            lease_renew_interval: Duration::from_secs(10),
            status_report_interval: Duration::from_secs(300),
            status_check_interval: Duration::from_secs(10),
            resync_interval: Duration::from_secs(10),
            volume_refresh_interval: Duration::from_secs(30),
            log_max_bytes: 10 << 20,
            log_max_files: 5,
            kubelet_version: concat!("v1.36.0+trireme-", env!("CARGO_PKG_VERSION")).to_owned(),
            sends_events: true,
            seed: 0,
            pod_threads: None,
            more_metrics: None,
            certificate_file: None,
            more_routes: axum::Router::new(),
        }
    }

    pub fn reservations(&self) -> [&ResourceAmounts; 2] {
        [&self.kube_reserved, &self.system_reserved]
    }

    /// Whether the agent stops its pods because the machine shuts down.
    pub fn is_shutting_down(&self) -> bool {
        self.power_off.is_cancelled() && !self.shutdown_grace.total.is_zero()
    }

    /// The node's addresses, the main one first.
    pub fn node_ips(&self) -> Vec<IpAddr> {
        std::iter::once(self.node_ip).chain(self.second_node_ip).collect()
    }
}
