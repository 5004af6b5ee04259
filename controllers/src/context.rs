//! What the controllers are configured with, and what each of them is started with.

use std::{collections::BTreeSet, fmt, hash::Hash, sync::Arc, time::Duration};

use futures::future::BoxFuture;
use kube::Client;
use tokio_util::sync::CancellationToken;
use trireme_controlloop::{ControlLoop, Informers, Recorder, WorkQueue};
use trireme_placement::federation::Placed;
use trireme_primitives::{clock::Clock, ip_cidr::IpCidr};

use crate::common::{
    address_pool::AddressPool,
    zones::{held_pods::HeldPods, metrics::ZoneMetrics},
};

/// How the controllers run.
#[derive(Clone, Debug)]
pub struct ControllersConfig {
    /// The names of the controllers that another program replaces (`--controllers=*,-NAME`).
    pub disabled: BTreeSet<String>,
    /// Workers of each controller (Kubernetes' `--concurrent-…-syncs`, 5 by default).
    pub workers: usize,
    /// The seed of all jitter.
    pub seed: u64,
    /// How often the garbage collector repeats discovery.
    pub discovery_interval: Duration,
    /// The address ranges of all pods, at most one of each IP version (`--cluster-cidr`).
    pub pod_cidrs: Vec<IpCidr>,
    /// The ranges of the Services' addresses (`--service-cluster-ip-range`).
    pub service_cidrs: Vec<IpCidr>,
    /// Whether the masters accept bootstrap tokens (`--enable-bootstrap-token-auth`).
    pub has_bootstrap_tokens: bool,
    /// The addresses of Services of type LoadBalancer.
    pub load_balancer_pool: AddressPool,
    /// Whether a cluster without a default StorageClass gets one for the built-in provisioner.
    pub default_storage_class: bool,
    /// The prefix length of each node's pod CIDR (`--node-cidr-mask-size-ipv4`).
    pub node_cidr_prefix: u8,
    /// The same for IPv6 (`--node-cidr-mask-size-ipv6`).
    pub node_cidr_prefix_ipv6: u8,
    /// How long a node may miss its heartbeats before it is unreachable (`--node-monitor-grace-period`).
    pub node_grace: Duration,
    /// The same for a node that has never posted its status (`--node-startup-grace-period`).
    pub node_startup_grace: Duration,
    /// How many nodes of a zone may be evicted in a second (`--node-eviction-rate`).
    pub node_eviction_rate: f64,
    /// The same in a large zone in which most nodes are not ready (`--secondary-node-eviction-rate`).
    pub secondary_node_eviction_rate: f64,
    /// Finished pods that may be kept (`--terminated-pod-gc-threshold`).
    pub terminated_pod_threshold: usize,
    /// The certificate of the CA that signs the API server's certificate, as PEM, for `kube-root-ca.crt` (`--root-ca-file`).
    pub root_ca: Option<String>,
    pub masters: Arc<dyn Masters>,
    /// The objects that run in the members of a federation, and not in this cluster.
    pub placed: Placed,
    pub zone_metrics: ZoneMetrics,
}

/// A master that votes.
#[derive(Clone, Debug)]
pub struct Master {
    pub name: String,
    pub zone: String,
    /// Whether it is the master that runs these controllers.
    pub is_own: bool,
    /// Whether it has stopped responding to that master.
    pub is_silent: bool,
}

/// Knows the current masters, which are no objects of the API.
pub trait Masters: fmt::Debug + Send + Sync {
    fn list(&self) -> Vec<Master>;

    /// Asks the master with this name to take over the leadership. Returns whether it has.
    fn hand_over_to<'a>(&'a self, name: &'a str) -> BoxFuture<'a, bool>;
}

/// For controllers that run without a Raft group.
#[derive(Debug)]
struct NoMasters;

impl Masters for NoMasters {
    fn list(&self) -> Vec<Master> {
        Vec::new()
    }

    fn hand_over_to<'a>(&'a self, _: &'a str) -> BoxFuture<'a, bool> {
        Box::pin(std::future::ready(false))
    }
}

impl Default for ControllersConfig {
    fn default() -> Self {
        ControllersConfig {
            disabled: BTreeSet::new(),
            workers: 5,
            seed: 0,
            discovery_interval: Duration::from_secs(30),
            pod_cidrs: vec![IpCidr::PODS],
            service_cidrs: vec![IpCidr::SERVICES],
            has_bootstrap_tokens: false,
            load_balancer_pool: AddressPool::default(),
            default_storage_class: false,
            node_cidr_prefix: 24,
            node_cidr_prefix_ipv6: 64,
            node_grace: Duration::from_secs(40),
            node_startup_grace: Duration::from_secs(60),
            node_eviction_rate: 0.1,
            secondary_node_eviction_rate: 0.01,
            terminated_pod_threshold: 12_500,
            root_ca: None,
            masters: Arc::new(NoMasters),
            placed: Placed::default(),
            zone_metrics: ZoneMetrics::default(),
        }
    }
}

/// Makes a client with the permissions of a service account in `kube-system`.
pub type AccountClients = Arc<dyn Fn(&str) -> Client + Send + Sync>;

/// What a controller is started with. Cheap to clone.
#[derive(Clone)]
pub struct ControllerContext {
    /// Has the permissions of the controller's account.
    pub client: Client,
    /// For work that has another account in Kubernetes.
    pub client_of: AccountClients,
    /// The shared caches. A controller registers its event handlers when it starts.
    pub informers: Informers,
    /// Records events with the controller's name as their source.
    pub recorder: Recorder,
    pub config: ControllersConfig,
    pub clock: Arc<dyn Clock>,
    pub(crate) held_pods: HeldPods,
    /// Cancelled when all controllers have to stop.
    pub shutdown: CancellationToken,
    /// The controller's own seed.
    pub seed: u64,
}

impl ControllerContext {
    /// A loop with the configured number of workers, which ends when the controllers shut down.
    pub(crate) fn control_loop<C, K>(&self, controller: &Arc<C>, queue: &Arc<WorkQueue<K>>) -> ControlLoop<C, K>
    where
        C: Send + Sync + 'static,
        K: Clone + Eq + Hash + fmt::Debug + Send + Sync + 'static,
    {
        ControlLoop::new(controller, queue, self.config.workers, &self.shutdown)
    }
}
