//! What all parts of one agent share.

use std::{
    collections::{BTreeSet, HashMap},
    sync::{Arc, atomic::AtomicBool},
};

use k8s_openapi::api::core::v1::Pod;
use kube::Client;
use parking_lot::RwLock;
use tokio::sync::{Semaphore, watch};
use trireme_containers::runtime::Runtime;
use trireme_primitives::clock::Clock;

use crate::{
    capacity::{allocatable::Capacity, eviction_thresholds::Pressure},
    config::NodeAgentConfig,
    events::KubeletEvents,
    fence::Fence,
    image_collection::pulled::PulledImages,
    log::dirs::LogDirs,
    node_drivers::NodeDrivers,
    pod::{admission::NodeView, ledger::Ledger, status::NodeFacts},
    references::services::Services,
    stats::{counters::Counters, sampler::Sampler, storage::StorageMeter},
    volume::provisioner::Provisioner,
};

pub struct AgentContext {
    pub client: Client,
    pub config: NodeAgentConfig,
    pub runtime: Arc<dyn Runtime>,
    pub clock: Arc<dyn Clock>,
    pub recorder: KubeletEvents,
    pub facts: NodeFacts,
    pub capacity: Capacity,
    /// The part of the capacity that pods may request.
    pub allocatable: Capacity,
    pub ledger: Arc<Ledger>,
    /// `None` without a data directory.
    pub drivers: Option<NodeDrivers>,
    /// `None` without a data directory.
    pub provisioner: Option<Provisioner>,
    /// `None` without self-fencing.
    pub fence: Option<Fence>,
    pub sampler: Sampler,
    pub storage: StorageMeter,
    pub counters: Counters,
    /// What the node is short of. The eviction manager writes it.
    pub pressure: watch::Sender<BTreeSet<Pressure>>,
    pub pulled_images: PulledImages,
    /// `None` without a data directory.
    pub logs: Option<LogDirs>,
    /// What the Node object last said. The reporter writes it.
    pub node: watch::Sender<Option<Arc<NodeView>>>,
    /// `None` with a simulated runtime, whose containers have no processes.
    pub services: Option<Services>,
    /// `name://version`.
    pub runtime_version: String,
    /// The pods that have a worker, by uid. A pod stays here until nothing of it is left on the node.
    pub pods: RwLock<HashMap<String, Arc<Pod>>>,
    /// A pod's publisher holds a permit while it writes.
    pub status_writes: Semaphore,
    /// The address ranges of the node's pods, once the runtime has them. `None` as long as the Node has no range. The reporter
    /// writes them; pods that need an address wait for them.
    pub pod_cidrs: watch::Sender<Option<Vec<String>>>,
    /// The uid of this agent's Node object. The reporter writes it.
    pub node_uid: RwLock<Option<String>>,
    /// Whether the agent has seen the complete list of the node's pods. Before that, nothing may be removed for lack of a pod.
    pub synced: AtomicBool,
}
