//! The one subnet of all simulated machines, in which nodes use ARP to share the addresses of load balancers.

use std::{
    collections::{BTreeMap, BTreeSet},
    net::{IpAddr, Ipv4Addr},
    sync::Arc,
    time::Duration,
};

use async_trait::async_trait;
use parking_lot::Mutex;
use tokio::time::sleep;
use trireme_containers::network::NetworkError;
use trireme_network::load_balancer::{Holder, Link, MacAddress};
use trireme_simulator::{Host, World};

use super::kernel::Kernel;

pub const RANGE: &str = "10.0.0.0/16";
pub const LOAD_BALANCER_POOL: &str = "10.0.3.0/24";
/// The default range of pods has room for 256 nodes.
pub const MAX_NODES: u8 = 250;
/// How long a client uses a hardware address that no response confirms: Linux's reachable time, its delay, and three probes.
const ARP_CACHE_TIME: Duration = Duration::from_secs(38);

pub fn master_address(number: u8) -> IpAddr {
    Ipv4Addr::new(10, 0, 1, number).into()
}

pub fn node_address(number: u8) -> IpAddr {
    Ipv4Addr::new(10, 0, 2, number).into()
}

pub struct Subnet {
    pub world: World,
    /// The machine of all clients, which is in no zone.
    pub client: Host,
    /// The kernels of the nodes that have power.
    kernels: Mutex<BTreeMap<IpAddr, Arc<Kernel>>>,
    /// For each address of a load balancer, the node to which the client sends, and when that was last confirmed.
    arp_cache: Mutex<BTreeMap<IpAddr, (IpAddr, Duration)>>,
}

impl Subnet {
    pub fn new(client: &Host) -> Arc<Self> {
        let world = client.world().clone();
        Arc::new(Self { world, client: client.clone(), kernels: Mutex::default(), arp_cache: Mutex::default() })
    }

    pub(super) fn connect(&self, kernel: Arc<Kernel>) {
        self.kernels.lock().insert(kernel.host.address(), kernel);
    }

    pub(super) fn disconnect(&self, address: IpAddr) {
        self.kernels.lock().remove(&address);
    }

    pub(super) fn kernel(&self, address: IpAddr) -> Option<Arc<Kernel>> {
        self.kernels.lock().get(&address).cloned()
    }

    pub fn kernels(&self) -> Vec<Arc<Kernel>> {
        self.kernels.lock().values().cloned().collect()
    }

    /// The node to which the client sends packets for the address of a load balancer.
    pub fn reach(&self, address: IpAddr) -> Option<Arc<Kernel>> {
        let now = self.world.elapsed();
        let cached = self.arp_cache.lock().get(&address).copied().filter(|(_, confirmed)| now < *confirmed + ARP_CACHE_TIME);
        let candidates = match cached {
            Some((node, _)) => self.kernel(node).into_iter().collect(),
            None => self.kernels(),
        };
        for kernel in candidates.into_iter().filter(|kernel| kernel.has_address(address)) {
            if self.world.round_trip(self.client.address(), kernel.host.address()).is_some() {
                self.arp_cache.lock().insert(address, (kernel.host.address(), now));
                return Some(kernel);
            }
            // The client keeps sending to the node that it knows.
            if cached.is_some() {
                return Some(kernel);
            }
        }
        None
    }
}

/// A node's interface in the subnet.
pub struct SimulatedLink {
    pub subnet: Arc<Subnet>,
    pub kernel: Arc<Kernel>,
}

impl SimulatedLink {
    fn others(&self) -> Vec<Arc<Kernel>> {
        let mut others = self.subnet.kernels();
        others.retain(|other| !Arc::ptr_eq(other, &self.kernel));
        others
    }

    fn take_arrived(&self) -> Option<Holder> {
        let now = self.subnet.world.elapsed();
        self.kernel.packets.lock().pop_front_if(|(arrival, _)| *arrival <= now).map(|(_, holder)| holder)
    }
}

#[async_trait]
impl Link for SimulatedLink {
    fn hardware_address(&self) -> MacAddress {
        self.kernel.hardware_address()
    }

    async fn addresses(&self) -> Result<BTreeSet<IpAddr>, NetworkError> {
        Ok(self.kernel.addresses.lock().clone())
    }

    async fn add(&self, address: IpAddr) -> Result<(), NetworkError> {
        self.kernel.addresses.lock().insert(address);
        Ok(())
    }

    async fn remove(&self, address: IpAddr) -> Result<(), NetworkError> {
        self.kernel.addresses.lock().remove(&address);
        Ok(())
    }

    /// A simulated node has no ports to protect.
    async fn protect(&self, _: &BTreeSet<IpAddr>) -> Result<(), NetworkError> {
        Ok(())
    }

    async fn is_protected(&self) -> bool {
        true
    }

    fn probe(&self, address: IpAddr, holder: Option<MacAddress>) {
        let world = &self.subnet.world;
        for other in self.others() {
            let is_asked = holder.is_none_or(|holder| holder == other.hardware_address());
            if is_asked
                && other.has_address(address)
                && let Some(round_trip) = world.round_trip(self.kernel.host.address(), other.host.address())
            {
                self.kernel.receive(world.elapsed() + round_trip, (other.hardware_address(), address));
            }
        }
    }

    fn announce(&self, address: IpAddr) {
        let world = &self.subnet.world;
        let own = self.kernel.host.address();
        for other in self.others() {
            if let Some(transit) = world.send_packet(own, other.host.address()) {
                other.receive(world.elapsed() + transit, (self.hardware_address(), address));
            }
        }
        if world.send_packet(own, self.subnet.client.address()).is_some() {
            self.subnet.arp_cache.lock().insert(address, (own, world.elapsed()));
        }
    }

    async fn receive(&self) -> Result<Option<Holder>, NetworkError> {
        loop {
            if let Some(holder) = self.take_arrived() {
                return Ok(Some(holder));
            }
            let next_arrival = self.kernel.packets.lock().front().map(|(arrival, _)| *arrival);
            match next_arrival {
                Some(arrival) => sleep(arrival.saturating_sub(self.subnet.world.elapsed())).await,
                None => self.kernel.has_packets.notified().await,
            }
        }
    }

    fn receive_waiting(&self) -> Vec<Holder> {
        std::iter::from_fn(|| self.take_arrived()).collect()
    }
}
