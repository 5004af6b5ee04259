//! The addresses in a Node object.

use std::net::IpAddr;

use k8s_openapi::api::core::v1::Node;
use trireme_primitives::ip_cidr::IpCidr;

pub fn internal_addresses(node: &Node) -> impl Iterator<Item = IpAddr> {
    let known = node.status.iter().flat_map(|status| status.addresses.iter().flatten());
    known.filter(|address| address.type_ == "InternalIP").filter_map(|address| address.address.parse().ok())
}

/// The first range comes twice, as two fields have it.
pub fn pod_ranges(node: &Node) -> impl Iterator<Item = IpCidr> {
    let texts = node.spec.iter().flat_map(|spec| spec.pod_cidrs.iter().flatten().chain(&spec.pod_cidr));
    texts.filter_map(|range| range.parse().ok())
}
