//! Decides how this node reaches the pods of the others: directly if they are in the same subnet, or else through a vxlan tunnel.
//! No I/O.

use std::{
    collections::{BTreeMap, BTreeSet},
    net::IpAddr,
};

use sha2::{Digest, Sha256};
use trireme_primitives::ip_cidr::IpCidr;

use super::{
    peer::Peer,
    routes::{NextHop, Route},
    uplink::Uplink,
};

/// The table with the routes to the other nodes themselves, for packets from pods. Without them, the routers between the nodes
/// would have to forward packets with the pods' addresses.
pub const PODS_TO_NODES_TABLE: u8 = 84;

/// How to reach the other nodes.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Topology {
    neighbours: BTreeMap<IpCidr, IpAddr>,
    tunnelled: Vec<Tunnelled>,
}

/// A node in another subnet.
#[derive(Clone, Debug, PartialEq, Eq)]
struct Tunnelled {
    /// The node's address.
    endpoint: IpAddr,
    pod_cidrs: Vec<IpCidr>,
}

/// The entries of the tunnel's neighbour and forwarding tables.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct TunnelEntries {
    /// The hardware address behind each gateway.
    pub neighbours: BTreeMap<IpAddr, [u8; 6]>,
    /// The node behind each hardware address.
    pub endpoints: BTreeMap<[u8; 6], IpAddr>,
}

impl Topology {
    /// Ignores nodes that this one cannot reach, because they have only addresses of the other IP version.
    pub fn new(uplink: &Uplink, node_address: IpAddr, peers: &[&Peer]) -> Topology {
        let mut topology = Topology::default();
        for peer in peers {
            let endpoint = peer.addresses.iter().find(|address| address.is_ipv4() == node_address.is_ipv4());
            let mut distant = Vec::new();
            for range in &peer.pod_cidrs {
                let neighbour = |address: &&IpAddr| address.is_ipv4() == range.is_ipv4() && uplink.is_neighbour(**address);
                match peer.addresses.iter().find(neighbour) {
                    Some(address) => drop(topology.neighbours.insert(*range, *address)),
                    None => distant.push(*range),
                }
            }
            if let Some(endpoint) = endpoint
                && !distant.is_empty()
            {
                topology.tunnelled.push(Tunnelled { endpoint: *endpoint, pod_cidrs: distant });
            }
        }
        topology
    }

    pub fn needs_tunnel(&self) -> bool {
        !self.tunnelled.is_empty()
    }

    /// The routes to the other nodes' pods, and for packets from pods also to the nodes themselves.
    pub fn routes(&self, uplink: &Uplink, tunnel: Option<u32>) -> BTreeSet<Route> {
        let source = |range: IpCidr| uplink.address(range.is_ipv4());
        let direct = self.neighbours.iter().map(|(range, node)| Route::new(*range, NextHop::Neighbour(*node), source(*range)));
        let mut routes: BTreeSet<Route> = direct.collect();
        let Some(interface) = tunnel else { return routes };
        for node in &self.tunnelled {
            for range in &node.pod_cidrs {
                let next_hop = NextHop::Tunnel { interface, gateway: range.first() };
                routes.insert(Route::new(*range, next_hop, source(*range)));
                // Only the tunnel's own endpoint: with its other addresses, a node could attract packets for other machines.
                if node.endpoint.is_ipv4() == range.is_ipv4() && !uplink.is_neighbour(node.endpoint) {
                    let route = Route::new(IpCidr::single(node.endpoint), next_hop, None);
                    routes.insert(Route { table: PODS_TO_NODES_TABLE, ..route });
                }
            }
        }
        routes
    }

    pub fn tunnel_entries(&self) -> TunnelEntries {
        let mut entries = TunnelEntries::default();
        for node in &self.tunnelled {
            let hardware = tunnel_hardware_address(node.endpoint);
            entries.endpoints.insert(hardware, node.endpoint);
            entries.neighbours.extend(node.pod_cidrs.iter().map(|range| (range.first(), hardware)));
        }
        entries
    }
}

/// The hardware address of a node's tunnel interface. Every node can compute it.
pub fn tunnel_hardware_address(node: IpAddr) -> [u8; 6] {
    match node {
        IpAddr::V4(address) => {
            let [a, b, c, d] = address.octets();
            [0x0a, 0x59, a, b, c, d]
        }
        IpAddr::V6(address) => {
            let digest = Sha256::digest(address.octets());
            [0x0e, digest[0], digest[1], digest[2], digest[3], digest[4]]
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn peer(pod_cidrs: &[&str], addresses: &[&str]) -> Peer {
        Peer {
            pod_cidrs: pod_cidrs.iter().map(|text| text.parse().unwrap()).collect(),
            addresses: addresses.iter().map(|text| text.parse().unwrap()).collect(),
            encryption_key: None,
        }
    }

    /// Each route as a line: its destination, and how to get there.
    fn routes(own: &[&str], peer: Peer) -> Vec<String> {
        let uplink = Uplink::with_addresses(1500, own);
        let node_address = own[0].split('/').next().unwrap().parse().unwrap();
        let topology = Topology::new(&uplink, node_address, &[&peer]);
        let text = |route: &Route| {
            let source = route.source.map(|source| format!(" from {source}")).unwrap_or_default();
            let table = if route.table == PODS_TO_NODES_TABLE { "pods: " } else { "" };
            let way = match route.next_hop {
                NextHop::Neighbour(address) => format!("by {address}"),
                NextHop::Tunnel { gateway, .. } => format!("tunnel {gateway}"),
                NextHop::Interface(_) | NextHop::Nowhere => unreachable!(),
            };
            format!("{table}{} {way}{source}", route.destination)
        };
        topology.routes(&uplink, topology.needs_tunnel().then_some(7)).iter().map(text).collect()
    }

    #[test]
    fn neighbours_are_reached_directly_and_others_through_the_tunnel() {
        let own = ["192.168.1.1/24"];
        assert_eq!(routes(&own, peer(&["10.244.1.0/24"], &["192.168.1.2"])), ["10.244.1.0/24 by 192.168.1.2 from 192.168.1.1"]);
        assert_eq!(
            routes(&own, peer(&["10.244.1.0/24"], &["192.168.2.2"])),
            ["pods: 192.168.2.2/32 tunnel 10.244.1.0", "10.244.1.0/24 tunnel 10.244.1.0 from 192.168.1.1"]
        );
        assert_eq!(routes(&own, peer(&["10.244.1.0/24"], &["fd00::2"])), [""; 0], "no common IP version");
    }

    #[test]
    fn ipv6_pods_need_no_ipv6_between_the_nodes() {
        let ranges = ["10.244.1.0/24", "fd00:244:1::/64"];
        assert_eq!(
            routes(&["192.168.1.1/24", "fd00:1::1/64"], peer(&ranges, &["192.168.1.2", "fd00:1::2"])),
            ["10.244.1.0/24 by 192.168.1.2 from 192.168.1.1", "fd00:244:1::/64 by fd00:1::2 from fd00:1::1"]
        );
        assert_eq!(
            routes(&["192.168.1.1/24"], peer(&ranges, &["192.168.1.2"])),
            ["10.244.1.0/24 by 192.168.1.2 from 192.168.1.1", "fd00:244:1::/64 tunnel fd00:244:1::"]
        );
    }

    #[test]
    fn tunnel_entries_lead_from_gateway_to_node() {
        let uplink = Uplink::with_addresses(1500, &["192.168.1.1/24"]);
        let peers = [peer(&["10.244.1.0/24"], &["192.168.2.2"]), peer(&["10.244.2.0/24"], &["192.168.1.2"])];
        let entries = Topology::new(&uplink, "192.168.1.1".parse().unwrap(), &[&peers[0], &peers[1]]).tunnel_entries();
        let hardware = [0x0a, 0x59, 192, 168, 2, 2];
        assert_eq!(entries.neighbours, BTreeMap::from([("10.244.1.0".parse().unwrap(), hardware)]));
        assert_eq!(entries.endpoints, BTreeMap::from([(hardware, "192.168.2.2".parse().unwrap())]));
    }
}
