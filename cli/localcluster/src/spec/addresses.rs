//! Which address and port each process of a local cluster has, and where the others reach it.

use std::net::{IpAddr, Ipv4Addr, SocketAddr};

use super::{ClusterSpec, ETCD_PORT_OFFSET, MasterSpec, NetworkMode};

/// How far a master's peer port is above its API port.
const PEER_PORT_OFFSET: u16 = 100;
/// How far the ports of node agents are above the base, where all processes share loopback.
const AGENT_PORT_OFFSET: u16 = 200;
/// The last byte of the first and the last address of Services of type LoadBalancer. Nodes and masters have lower ones.
const FIRST_LOAD_BALANCER: u8 = 200;
const LAST_LOAD_BALANCER: u8 = 250;
/// As many masters and nodes as fit between the port ranges.
pub const MAX_MASTERS: usize = 9;
pub const MAX_NODES: usize = 99;

impl ClusterSpec {
    /// The address of the balancer over all masters.
    pub fn balancer(&self) -> SocketAddr {
        SocketAddr::new(IpAddr::V4(Ipv4Addr::LOCALHOST), self.port_base)
    }

    /// The host's own address on the bridge between the namespaces.
    pub fn bridge_address(&self) -> IpAddr {
        host(self.subnet, 1)
    }

    /// The addresses of Services of type LoadBalancer: a part of the subnet between the namespaces, so that this machine reaches
    /// them. `None` if the nodes have no namespaces of their own.
    pub fn load_balancer_pool(&self) -> Option<String> {
        let first = host(self.subnet, FIRST_LOAD_BALANCER);
        let last = host(self.subnet, LAST_LOAD_BALANCER);
        (self.network != NetworkMode::Shared).then(|| format!("{first}-{last}"))
    }

    /// Where node agents reach the masters, those in `zone` first.
    ///
    /// The balancer comes last. It also knows masters that are added later.
    pub fn masters_seen_by(&self, zone: &str) -> Vec<SocketAddr> {
        let mut masters: Vec<&MasterSpec> = self.masters.iter().collect();
        masters.sort_by_key(|master| master.zone != zone);
        let masters = masters.into_iter().map(|master| self.master_api_for_nodes(master));
        masters.chain(self.balancers().pop()).collect()
    }

    /// Where the balancer listens: on loopback and, if nodes have their own namespaces, on the bridge.
    pub fn balancers(&self) -> Vec<SocketAddr> {
        let on_bridge = (self.network != NetworkMode::Shared).then(|| SocketAddr::new(self.bridge_address(), self.port_base));
        std::iter::once(self.balancer()).chain(on_bridge).collect()
    }

    /// Where node agents reach this master: over the bridge if they have their own namespaces.
    pub fn master_api_for_nodes(&self, master: &MasterSpec) -> SocketAddr {
        match self.network {
            NetworkMode::Nodes => SocketAddr::new(self.bridge_address(), master.api.port()),
            NetworkMode::Shared | NetworkMode::Masters => master.api,
        }
    }

    /// Where this master serves the etcd API. If the masters share an address, each has its own port.
    pub fn etcd_address(&self, master: &MasterSpec) -> SocketAddr {
        let port = match self.network {
            NetworkMode::Masters => 2379,
            NetworkMode::Shared | NetworkMode::Nodes => master.api.port() + ETCD_PORT_OFFSET,
        };
        SocketAddr::new(master.api.ip(), port)
    }
}

/// Where the master in `slot` serves the API and its peers.
pub(super) fn master_sockets(network: NetworkMode, subnet: u8, port_base: u16, slot: usize) -> (SocketAddr, SocketAddr) {
    match network {
        NetworkMode::Masters => {
            let address = host(subnet, 101 + slot as u8);
            (SocketAddr::new(address, 6443), SocketAddr::new(address, 2380))
        }
        NetworkMode::Shared | NetworkMode::Nodes => {
            let loopback = IpAddr::V4(Ipv4Addr::LOCALHOST);
            let port = port_base + 1 + slot as u16;
            (SocketAddr::new(loopback, port), SocketAddr::new(loopback, port + PEER_PORT_OFFSET))
        }
    }
}

/// The address and the port of the node in `slot`.
pub(super) fn node_socket(network: NetworkMode, subnet: u8, port_base: u16, slot: usize) -> (IpAddr, u16) {
    match network {
        NetworkMode::Shared => (IpAddr::V4(Ipv4Addr::LOCALHOST), port_base + AGENT_PORT_OFFSET + 1 + slot as u16),
        NetworkMode::Nodes | NetworkMode::Masters => (host(subnet, 2 + slot as u8), 10250),
    }
}

fn host(subnet: u8, last: u8) -> IpAddr {
    IpAddr::V4(Ipv4Addr::new(100, 64, subnet, last))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::spec::tests::options;

    #[test]
    fn every_socket_of_a_cluster_has_its_own_address() {
        for network in [NetworkMode::Shared, NetworkMode::Nodes, NetworkMode::Masters] {
            let spec = ClusterSpec::new(&options(network), "0123456789".into(), 7);
            let mut sockets: Vec<SocketAddr> = vec![spec.balancer()];
            sockets.extend(spec.masters.iter().flat_map(|master| [master.api, master.peer, spec.etcd_address(master)]));
            sockets.extend(spec.nodes.iter().map(|node| SocketAddr::new(node.address, node.port)));
            let all = sockets.len();
            sockets.sort();
            sockets.dedup();
            assert_eq!(sockets.len(), all, "{network:?}");
        }
    }
}
