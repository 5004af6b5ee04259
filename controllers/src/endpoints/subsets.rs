//! The subsets of an Endpoints object. Ports with the same addresses share a subset.

use std::{collections::BTreeMap, sync::Arc};

use k8s_openapi::api::core::v1::{EndpointAddress, EndpointPort, EndpointSubset, Service};
use trireme_controlloop::meta::uid;
use trireme_placement::pod_summary::PodSummary;
use trireme_primitives::ip_family::IpFamily;

use super::backends::{
    TargetPort, Terminating, address, families, hostname, is_headless, publishes_not_ready, target, target_ports,
};
use crate::{common::pod_status::is_ready, node_lifecycle::node_of};

/// Kubernetes' limit for one Endpoints object.
pub const MAX_ADDRESSES: usize = 1000;

/// What identifies an address: its IP and the UID of its pod.
type AddressId = (String, String);
/// Whether each address is ready.
type Readiness = BTreeMap<AddressId, bool>;

/// The subsets for a Service with these pods. Each address is in one subset for each set of ports it serves.
pub fn subsets(service: &Service, pods: &[Arc<PodSummary>]) -> Vec<EndpointSubset> {
    let publishes = publishes_not_ready(service);
    let terminating = if publishes { Terminating::Included } else { Terminating::Excluded };
    // Endpoints have addresses of one family only, the Service's first.
    let family = families(service).into_iter().next().unwrap_or(IpFamily::V4);
    let has_ports = service.spec.as_ref().is_some_and(|spec| spec.ports.as_ref().is_some_and(|ports| !ports.is_empty()));
    let mut addresses: BTreeMap<AddressId, EndpointAddress> = BTreeMap::new();
    let mut by_port: BTreeMap<Option<TargetPort>, Readiness> = BTreeMap::new();
    for pod in pods {
        let Some(ip) = address(pod, family, terminating).map(|ip| ip.to_string()) else { continue };
        let entry = EndpointAddress {
            ip: ip.clone(),
            hostname: hostname(service, pod),
            node_name: node_of(pod).map(str::to_owned),
            target_ref: Some(target(pod)),
        };
        let ports: Vec<Option<TargetPort>> = match has_ports {
            true => target_ports(service, pod).into_iter().map(Some).collect(),
            false if is_headless(service) => vec![None],
            false => vec![],
        };
        let id = (ip, uid(&pod.metadata).to_owned());
        let ready = publishes || is_ready(pod);
        for port in ports {
            by_port.entry(port).or_default().insert(id.clone(), ready);
        }
        addresses.insert(id, entry);
    }
    group_ports(by_port, &addresses)
}

/// The same subsets in their canonical form: each address is in one subset with all its ports. An address that is listed both as
/// ready and as not ready is not ready. Needs memory for each pair of address and port.
pub fn repack(subsets: &[EndpointSubset]) -> Vec<EndpointSubset> {
    let mut known: BTreeMap<AddressId, EndpointAddress> = BTreeMap::new();
    let mut by_port: BTreeMap<Option<TargetPort>, Readiness> = BTreeMap::new();
    for subset in subsets {
        let mut ports: Vec<Option<TargetPort>> = subset.ports.iter().flatten().map(|one| Some(to_target_port(one))).collect();
        if ports.is_empty() {
            ports.push(None);
        }
        let ready = subset.addresses.iter().flatten().map(|address| (true, address));
        let mut listed = Vec::new();
        for (is_ready, address) in ready.chain(subset.not_ready_addresses.iter().flatten().map(|address| (false, address))) {
            let uid = address.target_ref.as_ref().and_then(|target| target.uid.clone()).unwrap_or_default();
            let id = (address.ip.clone(), uid);
            known.entry(id.clone()).or_insert_with(|| address.clone());
            listed.push((id, is_ready));
        }
        for port in ports {
            let readiness = by_port.entry(port).or_default();
            for (id, is_ready) in &listed {
                *readiness.entry(id.clone()).or_insert(true) &= is_ready;
            }
        }
    }
    group_ports(by_port, &known)
}

fn to_target_port(port: &EndpointPort) -> TargetPort {
    TargetPort {
        name: port.name.clone(),
        protocol: port.protocol.clone().unwrap_or_else(|| "TCP".to_owned()),
        port: port.port,
        app_protocol: port.app_protocol.clone(),
    }
}

/// One subset for all ports with the same addresses, in the order of the ports.
fn group_ports(
    by_port: BTreeMap<Option<TargetPort>, Readiness>,
    addresses: &BTreeMap<AddressId, EndpointAddress>,
) -> Vec<EndpointSubset> {
    // Addresses without a port have a subset of their own.
    let mut by_addresses: BTreeMap<(bool, Readiness), Vec<TargetPort>> = BTreeMap::new();
    for (port, readiness) in by_port {
        by_addresses.entry((port.is_some(), readiness)).or_default().extend(port);
    }
    let groups: BTreeMap<Vec<TargetPort>, Readiness> =
        by_addresses.into_iter().map(|((_, readiness), ports)| (ports, readiness)).collect();
    let subset = |(ports, readiness): (Vec<TargetPort>, Readiness)| {
        let list = |ready: bool| {
            let chosen = readiness.iter().filter(|(_, is_ready)| **is_ready == ready);
            let chosen: Vec<EndpointAddress> = chosen.filter_map(|(id, _)| addresses.get(id).cloned()).collect();
            (!chosen.is_empty()).then_some(chosen)
        };
        EndpointSubset {
            addresses: list(true),
            not_ready_addresses: list(false),
            ports: (!ports.is_empty()).then(|| ports.into_iter().map(to_endpoint_port).collect()),
        }
    };
    groups.into_iter().map(subset).collect()
}

fn to_endpoint_port(port: TargetPort) -> EndpointPort {
    EndpointPort { name: port.name, port: port.port, protocol: Some(port.protocol), app_protocol: port.app_protocol }
}

/// Whether all addresses fit into one object.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Capacity {
    Within,
    Truncated,
}

/// Keeps at most [`MAX_ADDRESSES`] addresses in all subsets together, ready ones first.
pub fn truncate(subsets: &mut Vec<EndpointSubset>) -> Capacity {
    let total: usize =
        subsets.iter().map(|subset| address_count(&subset.addresses) + address_count(&subset.not_ready_addresses)).sum();
    if total <= MAX_ADDRESSES {
        return Capacity::Within;
    }
    let mut room = MAX_ADDRESSES;
    let mut cut = |list: &mut Option<Vec<EndpointAddress>>| {
        if let Some(addresses) = list {
            addresses.truncate(room);
            room -= addresses.len();
        }
        list.take_if(|addresses| addresses.is_empty());
    };
    for subset in subsets.iter_mut() {
        cut(&mut subset.addresses);
    }
    for subset in subsets.iter_mut() {
        cut(&mut subset.not_ready_addresses);
    }
    subsets.retain(|subset| subset.addresses.is_some() || subset.not_ready_addresses.is_some());
    Capacity::Truncated
}

fn address_count(list: &Option<Vec<EndpointAddress>>) -> usize {
    list.as_ref().map_or(0, Vec::len)
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::{
        super::backends::samples::{deleting, not_ready, pod, service},
        *,
    };

    /// Each subset as `ready|not ready|ports`.
    fn shown(service: &Service, pods: &[Arc<PodSummary>]) -> Vec<String> {
        let ips = |list: &Option<Vec<EndpointAddress>>| {
            list.iter().flatten().map(|address| address.ip.rsplit('.').next().unwrap()).collect::<Vec<_>>().join(",")
        };
        let ports = |subset: &EndpointSubset| {
            subset.ports.iter().flatten().map(|port| port.port.to_string()).collect::<Vec<_>>().join(",")
        };
        let text = |subset: &EndpointSubset| {
            format!("{}|{}|{}", ips(&subset.addresses), ips(&subset.not_ready_addresses), ports(subset))
        };
        subsets(service, pods).iter().map(text).collect()
    }

    #[test]
    fn ports_with_the_same_addresses_share_a_subset() {
        let plain = service(Value::Null);
        let a = pod("a", "10.1.0.1", Value::Null);
        let b = pod("b", "10.1.0.2", not_ready());
        let gone = pod("c", "10.1.0.3", deleting());
        assert_eq!(shown(&plain, &[a.clone(), b.clone(), gone.clone()]), ["1|2|8080,9090"]);
        let lacks_named = pod("d", "10.1.0.4", json!({"spec": {"containers": [{"name": "c"}]}}));
        assert_eq!(shown(&plain, &[a.clone(), lacks_named]), ["1,4||8080", "1||9090"]);
        assert_eq!(shown(&plain, &[]), Vec::<String>::new());
        let publishing = service(json!({"spec": {"publishNotReadyAddresses": true}}));
        assert_eq!(shown(&publishing, &[a.clone(), b.clone(), gone]), ["1,2,3||8080,9090"]);
        let headless = service(json!({"spec": {"clusterIP": "None", "ports": []}}));
        assert_eq!(shown(&headless, &[a, b]), ["1|2|"]);
    }

    #[test]
    fn surplus_addresses_are_cut_and_ready_ones_stay() {
        let address =
            |number: usize| pod(&format!("p{number:04}"), &format!("10.1.{}.{}", number / 250, number % 250), Value::Null);
        let unready =
            |number: usize| pod(&format!("u{number:04}"), &format!("10.2.{}.{}", number / 250, number % 250), not_ready());
        let pods: Vec<_> = (0..800).map(address).chain((0..400).map(unready)).collect();
        let mut all = subsets(&service(Value::Null), &pods);
        assert_eq!(truncate(&mut all), Capacity::Truncated);
        assert_eq!((all[0].addresses.as_ref().unwrap().len(), all[0].not_ready_addresses.as_ref().unwrap().len()), (800, 200));
        assert_eq!(truncate(&mut all), Capacity::Within);
    }
}
