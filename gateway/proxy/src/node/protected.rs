//! The addresses of the cluster's machines, which no annotation may lead to.

use std::{collections::BTreeSet, net::IpAddr, sync::Arc};

use k8s_openapi::api::{
    core::v1::{Node, Service},
    discovery::v1::EndpointSlice,
};
use trireme_placement::{
    nodes::pod_ranges,
    traffic::{gateway_addresses, has_own_gateway_addresses},
};

use crate::messages::Protected;

/// Those that the node reports, and its own in its pod ranges.
pub fn addresses_of(node: &Node) -> Option<Vec<IpAddr>> {
    let reported = node.status.iter().flat_map(|status| status.addresses.iter().flatten());
    let mut addresses: Vec<IpAddr> = reported.filter_map(|address| address.address.parse().ok()).collect();
    if has_own_gateway_addresses(node) {
        addresses.extend(gateway_addresses(node).into_iter().chain(pod_ranges(node).map(|range| range.first())));
    }
    Some(addresses)
}

/// `api` and `slices` belong to the Service `kubernetes`.
pub fn collect(nodes: &[Arc<Node>], api: Option<&Service>, slices: &[Arc<EndpointSlice>]) -> Protected {
    let cluster_ips = api.and_then(|service| service.spec.as_ref()?.cluster_ips.as_ref()).into_iter().flatten();
    let masters = slices.iter().flat_map(|slice| slice.endpoints.iter().flatten()).flat_map(|endpoint| &endpoint.addresses);
    let mut others: BTreeSet<IpAddr> = cluster_ips.chain(masters).filter_map(|address| address.parse().ok()).collect();
    for address in nix::ifaddrs::getifaddrs().into_iter().flatten().filter_map(|interface| interface.address) {
        others.extend(address.as_sockaddr_in().map(|address| IpAddr::from(address.ip())));
        others.extend(address.as_sockaddr_in6().map(|address| IpAddr::from(address.ip())));
    }
    Protected { nodes: nodes.iter().filter_map(|node| addresses_of(node)).flatten().collect(), others, has_loopback: true }
}
