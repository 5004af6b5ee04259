//! Topology-aware routing by annotation (KEP-2433): each zone gets a part of a Service's endpoints that matches its part of the
//! cluster's CPUs. No I/O.

use std::{collections::BTreeMap, sync::Arc};

use k8s_openapi::api::{
    core::v1::{Node, Service},
    discovery::v1::{Endpoint, EndpointHints, ForZone},
};
use trireme_placement::nodes::is_ready;
use trireme_primitives::quantity::Quantity;

/// An endpoint may get this much of its even share of the traffic.
const MAX_LOAD: f64 = 1.2;
/// Kubernetes assumes that no clients run on nodes with these labels.
const MASTER_LABELS: [&str; 2] = ["node-role.kubernetes.io/control-plane", "node-role.kubernetes.io/master"];

/// Why a Service gets no hints, in the words of Kubernetes' events.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum NoHints {
    #[error("Insufficient Node information: allocatable CPU or zone not specified on one or more nodes")]
    UnknownNodes,
    #[error("Nodes only ready in one zone")]
    OneZone,
    #[error("One or more endpoints do not have a zone specified")]
    EndpointWithoutZone,
    #[error("Insufficient number of endpoints ({endpoints} endpoints, {zones} zones)")]
    TooFewEndpoints { endpoints: usize, zones: usize },
    #[error(
        "Unable to allocate minimum required endpoints to each zone without exceeding overload threshold ({endpoints} endpoints, \
         {zones} zones)"
    )]
    Overloaded { endpoints: usize, zones: usize },
}

/// Whether the Service asks for these hints. The older annotation wins, and both win over `trafficDistribution`.
pub fn is_wanted(service: &Service) -> bool {
    let Some(annotations) = &service.metadata.annotations else { return false };
    let older = annotations.get("service.kubernetes.io/topology-aware-hints");
    let mode = older.or_else(|| annotations.get("service.kubernetes.io/topology-mode"));
    mode.is_some_and(|mode| mode == "Auto" || mode == "auto")
}

pub fn zone(node: &Node) -> Option<String> {
    node.metadata.labels.as_ref()?.get("topology.kubernetes.io/zone").cloned()
}

/// The CPU, in millicores, on which clients may run. `None` for a node that does not count.
pub fn client_cpu_millis(node: &Node) -> Option<i64> {
    let is_master = node.metadata.labels.iter().any(|labels| MASTER_LABELS.iter().any(|label| labels.contains_key(*label)));
    if is_master || !is_ready(node) {
        return None;
    }
    let text = node.status.as_ref().and_then(|status| status.allocatable.as_ref()?.get("cpu"));
    Some(text.and_then(|text| Quantity::parse(&text.0).ok()).map_or(0, Quantity::millis))
}

/// Each zone's share of the CPUs, from 0 to 1.
pub fn zone_shares(nodes: &[Arc<Node>]) -> Result<BTreeMap<String, f64>, NoHints> {
    let mut millis: BTreeMap<String, f64> = BTreeMap::new();
    for node in nodes {
        let Some(own) = client_cpu_millis(node) else { continue };
        let zone = zone(node).filter(|zone| !zone.is_empty() && own > 0).ok_or(NoHints::UnknownNodes)?;
        *millis.entry(zone).or_default() += own as f64;
    }
    if millis.len() < 2 {
        return Err(NoHints::OneZone);
    }
    let total: f64 = millis.values().sum();
    Ok(millis.into_iter().map(|(zone, own)| (zone, own / total)).collect())
}

/// Gives each of the ready endpoints of one address family a zone to serve: its own, unless another zone lacks endpoints.
pub fn assign(shares: &BTreeMap<String, f64>, ready: &mut [&mut Endpoint]) -> Result<(), NoHints> {
    let own_zones: Option<Vec<String>> = ready.iter().map(|endpoint| endpoint.zone.clone()).collect();
    let served = served_zones(shares, own_zones.ok_or(NoHints::EndpointWithoutZone)?)?;
    for (endpoint, name) in ready.iter_mut().zip(served) {
        endpoint.hints = Some(EndpointHints { for_zones: Some(vec![ForZone { name }]), for_nodes: None });
    }
    Ok(())
}

/// Turns the zones in which the endpoints are into the zones that they serve.
fn served_zones(shares: &BTreeMap<String, f64>, mut served: Vec<String>) -> Result<Vec<String>, NoHints> {
    let endpoints = served.len();
    let zones = shares.len();
    if endpoints < zones {
        return Err(NoHints::TooFewEndpoints { endpoints, zones });
    }
    if shares.values().map(|share| minimum_endpoints(endpoints, *share)).sum::<f64>() > endpoints as f64 {
        return Err(NoHints::Overloaded { endpoints, zones });
    }
    // How many endpoints each zone has more than it should.
    let mut surplus: BTreeMap<String, f64> = shares
        .iter()
        .map(|(zone, share)| (zone.clone(), -(share * endpoints as f64).max(minimum_endpoints(endpoints, *share))))
        .collect();
    let mut members: BTreeMap<String, Vec<usize>> = BTreeMap::new();
    for (index, zone) in served.iter().enumerate() {
        *surplus.entry(zone.clone()).or_default() += 1.0;
        members.entry(zone.clone()).or_default().push(index);
    }
    while let Some((giver, receiver)) = next_move(&surplus) {
        let Some(index) = members.get_mut(&giver).and_then(Vec::pop) else { break };
        served[index].clone_from(&receiver);
        *surplus.entry(giver).or_default() -= 1.0;
        *surplus.entry(receiver).or_default() += 1.0;
    }
    Ok(served)
}

/// The fewest endpoints that keep a zone with this share within [`MAX_LOAD`]. Rounding errors must not turn 5 into 6.
fn minimum_endpoints(endpoints: usize, share: f64) -> f64 {
    (share * endpoints as f64 / MAX_LOAD - 1e-9).ceil()
}

/// The zones with the largest surplus and the largest lack, if moving an endpoint makes them more even.
fn next_move(surplus: &BTreeMap<String, f64>) -> Option<(String, String)> {
    let (giver, most) = surplus.iter().max_by(|one, other| one.1.total_cmp(other.1))?;
    let (receiver, least) = surplus.iter().min_by(|one, other| one.1.total_cmp(other.1))?;
    let lack = -least;
    (most.min(lack) >= 0.5 && most.max(lack) >= 1.0).then(|| (giver.clone(), receiver.clone()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn endpoints_serve_their_own_zone_unless_another_lacks_some() {
        let even = [("a", 1.0 / 3.0), ("b", 1.0 / 3.0), ("c", 1.0 / 3.0)];
        let uneven = [("a", 0.5), ("b", 0.25), ("c", 0.25)];
        for (shares, own, expected) in [
            (even, "abc", Ok("abc")),
            (even, "aaabbc", Ok("aacbbc")),
            (even, "aaa", Ok("acb")),
            (uneven, "abbc", Ok("abac")),
            (even, "ab", Err(NoHints::TooFewEndpoints { endpoints: 2, zones: 3 })),
            (even, "aabc", Err(NoHints::Overloaded { endpoints: 4, zones: 3 })),
        ] {
            let shares = shares.into_iter().map(|(zone, share)| (zone.to_owned(), share)).collect();
            let served = served_zones(&shares, own.chars().map(String::from).collect());
            assert_eq!(served.map(|zones| zones.concat()), expected.map(str::to_owned), "{own}");
        }
    }
}
