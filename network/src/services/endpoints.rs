//! The endpoints of a Service's port, and which of them this node uses.

use std::{
    collections::BTreeMap,
    net::{IpAddr, SocketAddr},
};

use k8s_openapi::api::discovery::v1::{self as discovery, EndpointSlice};

use super::this_node::ThisNode;
use crate::{avoided::Reach, protocol::Protocol};

/// An address and port behind a Service. Its conditions mean the same as in an EndpointSlice.
#[derive(Debug)]
pub struct Endpoint<'a> {
    /// It is on this node.
    pub is_local: bool,
    pub is_ready: bool,
    /// It answers, even if it is about to end.
    pub is_serving: bool,
    is_terminating: bool,
    pub reach: Reach,
    /// Where it is. The next two are its hints.
    pub zone: Option<&'a str>,
    zones: Vec<&'a str>,
    nodes: Vec<&'a str>,
}

impl Endpoint<'_> {
    pub fn is_local_and_ready(&self) -> bool {
        self.is_local && self.is_ready
    }

    /// It is about to end and still answers. It gets connections only when there is no ready endpoint.
    fn is_draining(&self) -> bool {
        self.is_serving && self.is_terminating
    }
}

pub type Endpoints<'a> = BTreeMap<SocketAddr, Endpoint<'a>>;

/// The name and the protocol of a Service's port.
pub type PortKey<'a> = (&'a str, Protocol);

/// The endpoints with IPv4 or IPv6 addresses for each of these ports. Reads only the first `limit` endpoints of each port.
pub fn by_port<'a, 'b: 'a>(
    ports: impl Iterator<Item = PortKey<'a>>,
    slices: impl Iterator<Item = &'b EndpointSlice>,
    is_ipv4: bool,
    limit: usize,
    node: &ThisNode,
) -> BTreeMap<PortKey<'a>, Endpoints<'a>> {
    let mut by_port: BTreeMap<PortKey<'a>, _> = ports.map(|port| (port, (Endpoints::new(), limit))).collect();
    let address_type = if is_ipv4 { "IPv4" } else { "IPv6" };
    for slice in slices.filter(|slice| slice.address_type == address_type) {
        for port in slice.ports.iter().flatten() {
            let Some(protocol) = Protocol::parse(port.protocol.as_deref().unwrap_or("TCP")) else { continue };
            let Some(number) = port.port.and_then(|port| u16::try_from(port).ok()).filter(|port| *port != 0) else { continue };
            let key = (port.name.as_deref().unwrap_or_default(), protocol);
            let Some((endpoints, remaining)) = by_port.get_mut(&key) else { continue };
            for endpoint in slice.endpoints.iter().flatten().take(*remaining) {
                *remaining -= 1;
                let Some(address) = usable_address(endpoint, is_ipv4) else { continue };
                let address = SocketAddr::new(address, number);
                let endpoint = read(endpoint, address.ip(), node);
                // While an address passes from one pod to the next, both can be in the slices. Then the new pod counts.
                if !endpoint.is_terminating || !endpoints.contains_key(&address) {
                    endpoints.insert(address, endpoint);
                }
            }
        }
    }
    by_port.into_iter().map(|(port, (endpoints, _))| (port, endpoints)).collect()
}

/// The first address: all addresses of an endpoint are of one pod. The API refuses addresses that would lead to the node's own
/// loopback interface, and so does this.
fn usable_address(endpoint: &discovery::Endpoint, is_ipv4: bool) -> Option<IpAddr> {
    let address: IpAddr = endpoint.addresses.first()?.parse().ok()?;
    let is_special = match address {
        IpAddr::V4(address) => address.is_link_local() || address.is_broadcast(),
        IpAddr::V6(address) => address.is_unicast_link_local() || address.to_ipv4_mapped().is_some(),
    };
    let is_usable = !is_special && !address.is_loopback() && !address.is_unspecified() && !address.is_multicast();
    (is_usable && address.is_ipv4() == is_ipv4).then_some(address)
}

fn read<'a>(endpoint: &'a discovery::Endpoint, address: IpAddr, node: &ThisNode) -> Endpoint<'a> {
    let condition = |read: fn(&discovery::EndpointConditions) -> Option<bool>| endpoint.conditions.as_ref().and_then(read);
    let hints = endpoint.hints.as_ref();
    Endpoint {
        is_local: endpoint.node_name.as_ref() == Some(&node.name),
        is_ready: condition(|conditions| conditions.ready).unwrap_or(true),
        is_serving: condition(|conditions| conditions.serving).unwrap_or(true),
        is_terminating: condition(|conditions| conditions.terminating).unwrap_or(false),
        reach: node.avoided.reach(endpoint.node_name.as_deref(), address),
        zone: endpoint.zone.as_deref(),
        zones: hints.and_then(|hints| hints.for_zones.as_ref()).into_iter().flatten().map(|zone| zone.name.as_str()).collect(),
        nodes: hints.and_then(|hints| hints.for_nodes.as_ref()).into_iter().flatten().map(|node| node.name.as_str()).collect(),
    }
}

/// Whether any node can use an endpoint of the Service.
pub fn any_usable(endpoints: &Endpoints<'_>) -> bool {
    endpoints.values().any(|endpoint| endpoint.is_ready || endpoint.is_draining())
}

/// The endpoints for traffic with the policy `Cluster`: the ready ones that this node reaches best, and of these the near ones,
/// if the hints say so.
pub fn for_cluster_policy(endpoints: &Endpoints<'_>, node: &ThisNode) -> Vec<SocketAddr> {
    let Some(worst_reach) = worst_useful_reach(endpoints, node) else {
        return addresses(endpoints.iter(), Endpoint::is_draining);
    };
    let is_usable = |endpoint: &Endpoint<'_>| endpoint.is_ready && endpoint.reach <= worst_reach;
    let nearness = Nearness::from_hints(endpoints.values().filter(|endpoint| is_usable(endpoint)), node);
    let is_near = |endpoint: &Endpoint<'_>| match nearness {
        Nearness::SameNode => endpoint.nodes.iter().any(|hint| *hint == node.name),
        Nearness::SameZone => endpoint.zones.iter().any(|hint| *hint == node.zone),
        Nearness::Any => true,
    };
    addresses(endpoints.iter(), |endpoint| is_usable(endpoint) && is_near(endpoint))
}

/// As [`for_cluster_policy`], without hints.
pub fn best_reached(endpoints: &Endpoints<'_>, node: &ThisNode) -> Vec<SocketAddr> {
    match worst_useful_reach(endpoints, node) {
        Some(worst) => addresses(endpoints.iter(), |endpoint| endpoint.is_ready && endpoint.reach <= worst),
        None => addresses(endpoints.iter(), Endpoint::is_draining),
    }
}

fn worst_useful_reach(endpoints: &Endpoints<'_>, node: &ThisNode) -> Option<Reach> {
    node.avoided.worst_useful_reach(endpoints.values().filter(|endpoint| endpoint.is_ready).map(|endpoint| endpoint.reach))
}

/// The endpoints for traffic with the policy `Local`.
pub fn for_local_policy(endpoints: &Endpoints<'_>) -> Vec<SocketAddr> {
    let local = endpoints.iter().filter(|(_, endpoint)| endpoint.is_local);
    let ready = addresses(local.clone(), |endpoint| endpoint.is_ready);
    if ready.is_empty() { addresses(local, Endpoint::is_draining) } else { ready }
}

fn addresses<'a, 'b: 'a>(
    endpoints: impl Iterator<Item = (&'a SocketAddr, &'a Endpoint<'b>)>,
    is_chosen: impl Fn(&Endpoint<'b>) -> bool,
) -> Vec<SocketAddr> {
    endpoints.filter(|(_, endpoint)| is_chosen(endpoint)).map(|(address, _)| *address).collect()
}

/// Which endpoints the hints of the EndpointSlices recommend to this node.
enum Nearness {
    SameNode,
    SameZone,
    Any,
}

impl Nearness {
    /// Hints count only if all ready endpoints have them, and one of these is for this node or zone. Otherwise some endpoints
    /// would get no traffic, or this node would reach none (`topologyModeFromHints` in kube-proxy).
    fn from_hints<'a, 'b: 'a>(ready: impl Iterator<Item = &'a Endpoint<'b>> + Clone, node: &ThisNode) -> Nearness {
        if all_have_hints(ready.clone().map(|endpoint| &endpoint.nodes), &node.name) {
            Nearness::SameNode
        } else if all_have_hints(ready.map(|endpoint| &endpoint.zones), &node.zone) {
            Nearness::SameZone
        } else {
            Nearness::Any
        }
    }
}

/// Whether every endpoint has hints, and at least one names `wanted`.
fn all_have_hints<'a, 'b: 'a>(endpoints: impl Iterator<Item = &'a Vec<&'b str>>, wanted: &str) -> bool {
    let mut is_named = false;
    for hints in endpoints {
        if hints.is_empty() {
            return false;
        }
        is_named |= hints.contains(&wanted);
    }
    is_named
}
