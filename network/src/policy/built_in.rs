//! The DNS server and the gateway are no pods, but policies can select them as peers.

use std::net::IpAddr;

use k8s_openapi::api::core::v1::{Node, Service};
use trireme_placement::traffic::{NamedPort, PeerGroup, gateway_addresses, has_own_gateway_addresses};

const NAMESPACE: &str = "kube-system";

/// Has the label and the ports of CoreDNS' pods, which the policies of most charts name.
pub fn dns_server(service: &Service) -> PeerGroup {
    let addresses = service.spec.iter().flat_map(|spec| spec.cluster_ips.iter().flatten());
    let port = |name: &str, protocol: &str| NamedPort { name: name.to_owned(), protocol: protocol.to_owned(), port: 53 };
    let ports = vec![port("dns", "UDP"), port("dns-tcp", "TCP")];
    PeerGroup { ports, ..system_peer("kube-dns", addresses.filter_map(|address| address.parse().ok()).collect()) }
}

/// A gateway that shares the address of its node is left out: other traffic has that address too.
pub fn gateways<'a>(nodes: impl Iterator<Item = &'a Node>) -> PeerGroup {
    system_peer("trireme-gateway", nodes.filter(|node| has_own_gateway_addresses(node)).flat_map(gateway_addresses).collect())
}

fn system_peer(name: &str, addresses: Vec<IpAddr>) -> PeerGroup {
    let labels = [("k8s-app".to_owned(), name.to_owned())].into();
    PeerGroup { namespace: NAMESPACE.to_owned(), labels, ports: Vec::new(), addresses }
}
