//! What the loops are started with, and what they share.

use std::{net::IpAddr, path::PathBuf, sync::Arc};

use futures::future::BoxFuture;
use jiff::{SignedDuration, Timestamp};
use k8s_openapi::api::core::v1::Node;
use kube::Client;
use tokio::sync::Notify;
use tokio_util::sync::CancellationToken;
use trireme_controlloop::{
    Informer, Informers, ObjectKey, Recorder,
    meta::{annotation, controller_of, name},
};
use trireme_placement::{
    federation::Placed,
    local_volumes::is_local,
    nodes::internal_addresses,
    pod_summary::PodSummary,
    self_fencing,
    volumes::{Claim, ClaimExt, Volume},
};
use trireme_primitives::clock::Clock;
use trireme_scheduler::forecast::Forecasts;

use crate::{
    objects::{MachineGroup, Provider, fenced_by},
    plugin::messages::Join,
    registry::Registry,
};

pub struct CloudConfig {
    /// Has the permissions of the loops' own account.
    pub client: Client,
    /// Has the permissions of `system:kube-controller-manager`. It reads Secrets and writes events.
    pub shared_client: Client,
    pub informers: Informers,
    pub clock: Arc<dyn Clock>,
    pub seed: u64,
    /// The directory of the plug-ins (`--provider-dir`).
    pub plugin_dir: PathBuf,
    /// `None` if another program replaces the scheduler.
    pub forecasts: Option<Forecasts>,
    pub masters: Arc<dyn Masters>,
    /// Whether the cluster's own pool serves the load balancers without a class.
    pub has_address_pool: bool,
    pub placed: Placed,
    /// A planted bug. It is false unless a test build is told otherwise.
    pub skips_confirmation: bool,
}

/// The masters, which are no objects of the API.
pub trait Masters: Send + Sync {
    fn voters(&self) -> Vec<Voter>;

    /// Whether this master runs, and the leader reaches it now.
    fn answers(&self, name: &str) -> BoxFuture<'static, bool>;

    /// What a new machine needs to join. `None` in a cluster that `trireme init` has not made.
    fn invitation(&self, valid_for: SignedDuration) -> BoxFuture<'_, anyhow::Result<Option<Join>>>;
}

#[derive(Clone, Debug)]
pub struct Voter {
    pub name: String,
    /// `None` if the other masters reach it by a host name.
    pub address: Option<IpAddr>,
}

impl Voter {
    /// Whether the master and the node are on one machine.
    pub fn runs_on(&self, node: &Node) -> bool {
        let has_address = internal_addresses(node).any(|address| Some(address) == self.address && !address.is_loopback());
        has_address || self.name == name(&node.metadata)
    }
}

pub struct Cloud {
    pub config: CloudConfig,
    pub recorder: Recorder,
    pub shutdown: CancellationToken,
    pub registry: Registry,
    pub providers: Arc<Informer<Provider>>,
    pub groups: Arc<Informer<MachineGroup>>,
    pub nodes: Arc<Informer<Node>>,
    pub pods: Arc<Informer<PodSummary>>,
    pub volumes: Arc<Informer<Volume>>,
    pub claims: Arc<Informer<Claim>>,
}

impl Cloud {
    pub fn new(config: CloudConfig, recorder: Recorder, shutdown: CancellationToken) -> Self {
        let informers = config.informers.clone();
        Self {
            registry: Registry::new(config.seed),
            config,
            recorder,
            shutdown,
            providers: informers.get(),
            groups: informers.get(),
            nodes: informers.get(),
            pods: informers.get(),
            volumes: informers.get(),
            claims: informers.get(),
        }
    }

    /// Waits until the cluster has a Provider or a MachineGroup, or a Node that is fenced or has self-fencing.
    pub async fn wait_until_used(&self) {
        let is_used = Arc::new(Notify::new());
        let [of_providers, of_groups, of_nodes] = [is_used.clone(), is_used.clone(), is_used.clone()];
        self.providers.on_change(move |_| of_providers.notify_one());
        self.groups.on_change(move |_| of_groups.notify_one());
        self.nodes.on_change(move |change| {
            let node = change.object();
            if fenced_by(node).is_some() || annotation(&node.metadata, self_fencing::ANNOTATION).is_some() {
                of_nodes.notify_one();
            }
        });
        tokio::join!(self.providers.synced(), self.groups.synced(), self.nodes.synced());
        is_used.notified().await;
    }

    pub fn now(&self) -> Timestamp {
        self.config.clock.now()
    }

    pub fn node(&self, name: &str) -> Option<Arc<Node>> {
        self.nodes.get(&ObjectKey::new("", name))
    }

    pub fn provider(&self, name: &str) -> Option<Arc<Provider>> {
        self.providers.get(&ObjectKey::new("", name))
    }

    /// Whether the pod has a volume on the disks of its node, so that it can run nowhere else.
    pub fn has_local_volume(&self, pod: &PodSummary) -> bool {
        let key = ObjectKey::of(pod);
        let claims = pod.spec.iter().flat_map(|spec| spec.claims.0.iter());
        let mut volumes = claims.filter_map(|claim| {
            let claim = self.claims.get(&claim.key(&key.namespace, &key.name))?;
            self.volumes.get(&ObjectKey::new("", claim.volume_name()?))
        });
        volumes.any(|volume| is_local(&volume))
    }
}

pub fn node_of(pod: &PodSummary) -> Option<&str> {
    pod.spec.as_ref()?.node_name.as_deref().filter(|node| !node.is_empty())
}

/// Whether the pod has not finished, and would run on another node if it had to leave its own.
pub fn is_workload(pod: &PodSummary) -> bool {
    let phase = pod.status.as_ref().and_then(|status| status.phase.as_deref());
    let belongs_to_node = controller_of(&pod.metadata).is_some_and(|owner| ["DaemonSet", "Node"].contains(&owner.kind.as_str()));
    !belongs_to_node && !matches!(phase, Some("Succeeded" | "Failed"))
}
