//! What a node's kernel keeps while its agent is away: the pods, the rules for Services, and the addresses of load balancers.

use std::{
    collections::{BTreeMap, BTreeSet, VecDeque},
    net::{IpAddr, SocketAddr},
    sync::Arc,
    time::Duration,
};

use parking_lot::Mutex;
use tokio::sync::Notify;
use trireme_containers::runtime::{
    ContainerState, Runtime, SandboxStatus,
    hollow::{HollowConfig, HollowRuntime},
};
use trireme_network::{
    load_balancer::{Holder, MacAddress},
    services::{PortAction, ServicePlan, TrafficPolicy},
};
use trireme_primitives::clock::SystemClock;
use trireme_simulator::Host;

/// A socket drops further packets while its process does not read.
const MAX_WAITING_PACKETS: usize = 256;

/// A machine gets a new one each time that it boots.
pub struct Kernel {
    pub host: Host,
    pub pods: HollowRuntime,
    /// By the namespace and name of the Service.
    pub(super) plans: Mutex<BTreeMap<String, ServicePlan>>,
    /// The addresses of load balancers that its interface has.
    pub(super) addresses: Mutex<BTreeSet<IpAddr>>,
    /// ARP packets for the agent, each with its time of arrival.
    pub(super) packets: Mutex<VecDeque<(Duration, Holder)>>,
    pub(super) has_packets: Notify,
}

impl Kernel {
    pub fn boot(host: Host, container_start: Duration) -> Arc<Self> {
        let config = HollowConfig { start_latency: container_start, ..HollowConfig::default() };
        Arc::new(Self {
            host,
            pods: HollowRuntime::new(config, Arc::new(SystemClock)),
            plans: Mutex::default(),
            addresses: Mutex::default(),
            packets: Mutex::default(),
            has_packets: Notify::new(),
        })
    }

    pub fn hardware_address(&self) -> MacAddress {
        let [a, b, c, d] = match self.host.address() {
            IpAddr::V4(address) => address.octets(),
            IpAddr::V6(address) => (address.to_bits() as u32).to_be_bytes(),
        };
        MacAddress([2, 0, a, b, c, d])
    }

    pub fn has_address(&self, address: IpAddr) -> bool {
        self.addresses.lock().contains(&address)
    }

    /// Whether the agent has given it the rules for Services since it has booted.
    pub fn has_rules(&self) -> bool {
        !self.plans.lock().is_empty()
    }

    pub(super) fn receive(&self, arrival: Duration, holder: Holder) {
        let mut packets = self.packets.lock();
        if packets.len() < MAX_WAITING_PACKETS {
            packets.push_back((arrival, holder));
            self.has_packets.notify_one();
        }
    }

    /// The endpoints among which the rules choose for a new connection to `frontend`. Empty if they refuse or drop it.
    pub fn endpoints(&self, service: &str, frontend: SocketAddr, is_from_outside: bool) -> Vec<SocketAddr> {
        let plans = self.plans.lock();
        for port in plans.get(service).iter().flat_map(|plan| &plan.ports) {
            let Some(found) = port.frontends.iter().find(|one| one.address == frontend) else { continue };
            return match if is_from_outside { found.from_outside } else { found.from_inside } {
                PortAction::Endpoint(TrafficPolicy::Cluster) => port.cluster_endpoints.clone(),
                PortAction::Endpoint(TrafficPolicy::Local) => port.local_endpoints.clone(),
                PortAction::Refuse | PortAction::Drop | PortAction::ThisNode => Vec::new(),
            };
        }
        Vec::new()
    }

    /// The pods that have a running container.
    pub async fn running_pods(&self) -> Vec<SandboxStatus> {
        let containers = self.pods.list_containers().await.unwrap_or_default();
        let running = containers.iter().filter(|container| container.state == ContainerState::Running);
        let running: BTreeSet<&str> = running.map(|container| container.sandbox_id.as_str()).collect();
        let mut sandboxes = self.pods.list_sandboxes().await.unwrap_or_default();
        sandboxes.retain(|sandbox| running.contains(sandbox.id.as_str()));
        sandboxes
    }

    /// The IP addresses of the running pods. A pod in the host's network has no address of its own.
    pub async fn serving_pods(&self) -> Vec<IpAddr> {
        self.running_pods().await.iter().map(|pod| pod.addresses.first().copied().unwrap_or(self.host.address())).collect()
    }
}
