//! What the leader and the nodes agree on about network policies and the gateway: the kind `PeerSlice`, and what a Node says
//! about itself. The schema of the kind is in `controllers/src/network_policies/crd.yaml`.

use std::{collections::BTreeMap, net::IpAddr};

use k8s_openapi::{
    api::{
        core::v1::Node,
        networking::v1::{NetworkPolicy, NetworkPolicyPort},
    },
    apimachinery::pkg::{apis::meta::v1::ObjectMeta, util::intstr::IntOrString},
};
use serde::{Deserialize, Serialize};
use trireme_controlloop::{custom_kind, meta::annotation};

use crate::{
    nodes::{internal_addresses, pod_ranges},
    pod_summary::PodSummary,
};

/// The names that `--disable` takes, on masters and on nodes.
pub const POLICIES_PART: &str = "network-policies";
pub const GATEWAY_PART: &str = "gateway";

/// A node that enforces network policies has this annotation.
pub const ENFORCES_POLICIES: &str = "trireme.io/network-policies";

/// A node that can run the gateway has this annotation, with one of the next two values.
pub const RUNS_GATEWAY: &str = "trireme.io/gateway";
/// The gateway has an address of its own in each pod range of the node, so that policies can tell it from the node.
pub const IN_POD_RANGE: &str = "pod-range";
/// Another program gives out the addresses of pods, and the gateway uses those of the node.
pub const AT_NODE_ADDRESS: &str = "node-address";
/// A node with this label runs no gateway, and may not read the keys of its certificates. It cannot remove the label.
pub const WITHOUT_GATEWAY: &str = "node-restriction.kubernetes.io/no-gateway";
/// The label of an EndpointSlice that names its Service.
pub const SERVICE_NAME_LABEL: &str = "kubernetes.io/service-name";

/// The addresses of the node's gateway, at most one of each IP version. Empty if the node runs none.
pub fn gateway_addresses(node: &Node) -> Vec<IpAddr> {
    if node.metadata.labels.as_ref().is_some_and(|labels| labels.contains_key(WITHOUT_GATEWAY)) {
        return Vec::new();
    }
    let all: Vec<IpAddr> = match annotation(&node.metadata, RUNS_GATEWAY) {
        // No pod gets the second address of a range.
        Some(IN_POD_RANGE) => pod_ranges(node).filter_map(|range| range.nth(1)).collect(),
        Some(AT_NODE_ADDRESS) => internal_addresses(node).filter(|address| !address.is_loopback()).collect(),
        _ => Vec::new(),
    };
    let first = |is_ipv4: bool| all.iter().copied().find(|address| address.is_ipv4() == is_ipv4);
    first(true).into_iter().chain(first(false)).collect()
}

/// Whether [`gateway_addresses`] belong to the gateway alone.
pub fn has_own_gateway_addresses(node: &Node) -> bool {
    annotation(&node.metadata, RUNS_GATEWAY) == Some(IN_POD_RANGE)
}

/// Each rule and each named port of a policy can need sets of its own, and one policy must not hold up the rules of all others.
pub const MAX_POLICY_PARTS: usize = 1000;

/// Such a policy isolates its pods, and allows nothing.
pub fn is_too_large(policy: &NetworkPolicy) -> bool {
    let Some(spec) = &policy.spec else { return false };
    let rules = spec.ingress.iter().flatten().map(|rule| &rule.ports).chain(spec.egress.iter().flatten().map(|rule| &rule.ports));
    rules.map(|ports| 1 + ports.iter().flatten().filter(|port| is_named(port)).count()).sum::<usize>() > MAX_POLICY_PARTS
}

/// The pods of one node as network policies see them. It has the node's name. Other nodes read this, as they may not read the
/// pods.
#[derive(Clone, Debug, Default, Deserialize)]
#[serde(default)]
pub struct PeerSlice {
    pub metadata: ObjectMeta,
    pub groups: Vec<PeerGroup>,
}

custom_kind!(PeerSlice, "trireme.io" / "v1alpha1" / "peerslices", ClusterResourceScope);

/// Pods that no policy can tell apart.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(default)]
pub struct PeerGroup {
    pub namespace: String,
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub labels: BTreeMap<String, String>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub ports: Vec<NamedPort>,
    pub addresses: Vec<IpAddr>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(default)]
pub struct NamedPort {
    pub name: String,
    pub protocol: String,
    pub port: u16,
}

impl PeerGroup {
    /// A group of this pod alone. It has no address if the pod is on its node's network, or has finished: the address of such a
    /// pod belongs to others.
    pub fn of(pod: &PodSummary) -> PeerGroup {
        let is_on_host = pod.spec.as_ref().is_some_and(|spec| spec.is_on_host_network);
        let status = pod.status.as_ref().filter(|status| !matches!(status.phase.as_deref(), Some("Succeeded" | "Failed")));
        let pod_ips = match status {
            Some(status) if !is_on_host => status.pod_ips.as_deref().unwrap_or_default(),
            _ => &[],
        };
        let addresses = pod_ips.iter();
        PeerGroup {
            namespace: pod.metadata.namespace.clone().unwrap_or_default(),
            labels: pod.metadata.labels.clone().unwrap_or_default(),
            ports: named_ports(pod),
            addresses: addresses.filter_map(|address| address.ip.parse().ok()).collect(),
        }
    }
}

/// The ports of containers and of sidecars.
fn named_ports(pod: &PodSummary) -> Vec<NamedPort> {
    let Some(spec) = &pod.spec else { return Vec::new() };
    let sidecars = spec.init_containers.iter().flatten().filter(|init| init.restart_policy.as_deref() == Some("Always"));
    let ports = spec.containers.iter().chain(sidecars).flat_map(|container| container.ports.iter().flatten());
    let named = ports.filter_map(|port| {
        Some(NamedPort {
            name: port.name.clone()?,
            protocol: port.protocol.as_deref().unwrap_or("TCP").to_owned(),
            port: port.container_port.try_into().ok()?,
        })
    });
    named.collect()
}

fn is_named(port: &NetworkPolicyPort) -> bool {
    matches!(port.port, Some(IntOrString::String(_)))
}
