//! How the node itself is connected: its addresses, its subnet, and the largest packets that it can send.

use std::net::IpAddr;

use rtnetlink::Handle;
use trireme_containers::network::NetworkError;
use trireme_primitives::ip_cidr::IpCidr;

use super::{
    addresses, interfaces,
    routes::{self, NextHop, Route},
};

/// Ethernet's usual limit, for a machine without a network.
const DEFAULT_MTU: u32 = 1500;

/// The interface over which the node reaches other nodes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Uplink {
    pub mtu: u32,
    index: Option<u32>,
    /// The node's address if this interface has it, then the interface's other addresses, each with its subnet.
    addresses: Vec<(IpAddr, IpCidr)>,
}

impl Uplink {
    /// Finds the interface that has `node_address`, or else the one of the default route.
    pub async fn find(handle: &Handle, node_address: IpAddr) -> Result<Uplink, NetworkError> {
        let known = addresses::of_node(handle).await?;
        let index = match known.iter().find(|known| known.address == node_address && !node_address.is_loopback()) {
            Some(own) => Some(own.interface),
            None => routes::of_machine(handle).await?.iter().find(|route| route.is_default()).and_then(|route| route.interface),
        };
        let Some(index) = index else { return Ok(Uplink { mtu: DEFAULT_MTU, index: None, addresses: Vec::new() }) };
        let mtu = interfaces::with_index(handle, index).await?.map_or(DEFAULT_MTU, |interface| interface.mtu);
        let mut addresses: Vec<_> =
            known.into_iter().filter(|known| known.interface == index).map(|known| (known.address, known.subnet)).collect();
        addresses.sort_by_key(|(address, _)| *address != node_address);
        Ok(Uplink { mtu, index: Some(index), addresses })
    }

    /// The node's own addresses.
    pub fn addresses(&self) -> impl Iterator<Item = IpAddr> {
        self.addresses.iter().map(|(address, _)| *address)
    }

    /// The node's own address of an IP version.
    pub fn address(&self, is_ipv4: bool) -> Option<IpAddr> {
        self.addresses().find(|address| address.is_ipv4() == is_ipv4)
    }

    /// Whether the node reaches this address without a router.
    pub fn is_neighbour(&self, address: IpAddr) -> bool {
        self.addresses.iter().any(|(_, subnet)| subnet.contains(address))
    }

    /// Routes for the `ranges` that the machine has no route to. The kernel looks for a route before it translates the
    /// destination of a new connection.
    pub async fn routes_without_default(&self, handle: &Handle, ranges: &[IpCidr]) -> Result<Vec<Route>, NetworkError> {
        if ranges.is_empty() {
            return Ok(Vec::new());
        }
        let Some(index) = self.index else { return Ok(Vec::new()) };
        let existing = routes::of_machine(handle).await?;
        let missing = ranges.iter().filter(|range| !existing.iter().any(|route| route.destination.contains_range(**range)));
        Ok(missing.map(|range| Route::new(*range, NextHop::Interface(index), self.address(range.is_ipv4()))).collect())
    }

    #[cfg(test)]
    pub fn with_addresses(mtu: u32, addresses: &[&str]) -> Uplink {
        let parse = |text: &&str| (text.split('/').next().unwrap().parse().unwrap(), text.parse().unwrap());
        Uplink { mtu, index: None, addresses: addresses.iter().map(parse).collect() }
    }
}
