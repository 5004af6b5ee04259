//! Ranks the nodes that can answer for each address. Every node gets the same result from the same objects.

use std::{
    collections::{BTreeMap, BTreeSet},
    net::IpAddr,
    sync::Arc,
};

use k8s_openapi::api::{
    core::v1::{Node, Service},
    discovery::v1::EndpointSlice,
};
use trireme_controlloop::{
    Change, Informer, ObjectKey,
    meta::{is_deleting, name, namespace},
};
use trireme_placement::{
    nodes::{NOT_BALANCED, internal_addresses, is_ready},
    traffic::SERVICE_NAME_LABEL,
};
use trireme_primitives::{ip_cidr::IpCidr, ip_family::IpFamily, zones::ZONE_LABEL};
use xxhash_rust::xxh3::xxh3_64;

use super::{HARDWARE_ADDRESS, arp::MacAddress, claim::Candidacy};

/// The annotation of Services whose addresses come from the cluster's own pool. Others have their own way to be reached.
const MANAGED: &str = "trireme.io/load-balancer";

/// What the ranking depends on.
pub struct Cluster {
    pub services: Vec<Arc<Service>>,
    pub slices: Vec<Arc<EndpointSlice>>,
    pub nodes: Vec<Arc<Node>>,
    pub evacuated_zone: Option<String>,
}

/// Whether the ranking may change with this Service.
pub fn is_service_relevant(change: &Change<Service>) -> bool {
    is_managed(change.object()) || matches!(change, Change::Updated { old, .. } if is_managed(old))
}

/// Whether the ranking may change with this slice. Only `externalTrafficPolicy: Local` depends on endpoints.
pub fn is_slice_relevant(change: &Change<EndpointSlice>, services: &Informer<Service>) -> bool {
    let service = service_of(change.object()).and_then(|service| services.get(&service));
    service.is_some_and(|service| is_managed(&service) && is_local(&service))
}

/// Whether the ranking may change with this node. Nodes report their state all the time.
pub fn is_node_relevant(change: &Change<Node>) -> bool {
    let Change::Updated { old, new } = change else { return true };
    let state = |node: &Node| (is_ready(node), is_deleting(&node.metadata), internal_addresses(node).collect::<Vec<_>>());
    old.metadata.labels != new.metadata.labels || state(old) != state(new) || interface_of(old) != interface_of(new)
}

/// How suitable a node is, best first. Unsuitable nodes are left out.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Suitability {
    Good,
    Evacuated,
    /// All its endpoints of the Service are shutting down.
    Draining,
    /// The masters have not heard from it.
    NotReady,
}

#[derive(Clone, Copy)]
struct Candidate<'a> {
    name: &'a str,
    interface: Option<MacAddress>,
    zone: Option<&'a str>,
    suitability: Suitability,
}

impl Cluster {
    /// The rank of the node `own` among the candidates for each address. Addresses for which it can never answer are left out.
    /// Only nodes in `subnet` hear each other.
    pub fn candidacies(&self, own: &str, subnet: IpCidr) -> BTreeMap<IpAddr, Candidacy> {
        let ipv4_nodes = self.candidate_nodes(subnet, IpFamily::V4);
        let ipv6_nodes = self.candidate_nodes(subnet, IpFamily::V6);
        let node_addresses: BTreeSet<IpAddr> = self.nodes.iter().flat_map(|node| internal_addresses(node)).collect();
        let local = self.local_endpoints();
        let mut candidacies = BTreeMap::new();
        let mut services: Vec<_> = self.services.iter().filter(|service| is_managed(service)).collect();
        // Of the Services that share an address, one with local endpoints decides.
        services.sort_by_key(|service| is_local(service));
        for service in services {
            let endpoints = local.get(&ObjectKey::of(&**service));
            for address in addresses(service).filter(|address| !node_addresses.contains(address)) {
                let nodes = if address.is_ipv4() { &ipv4_nodes } else { &ipv6_nodes };
                let suitable = nodes.iter().filter_map(|node| match (is_local(service), endpoints) {
                    (false, _) => Some(*node),
                    (true, Some(endpoints)) => {
                        let suitability = node.suitability.max(*endpoints.get(node.name)?);
                        Some(Candidate { suitability, ..*node })
                    }
                    (true, None) => None,
                });
                let line = line(address, suitable.collect());
                if line.is_empty() {
                    continue;
                }
                candidacies.remove(&address);
                if let Some(candidacy) = candidacy_in(&line, own) {
                    candidacies.insert(address, candidacy);
                }
            }
        }
        candidacies
    }

    fn candidate_nodes(&self, subnet: IpCidr, family: IpFamily) -> Vec<Candidate<'_>> {
        self.nodes.iter().filter_map(|node| candidate(node, subnet, family, self.evacuated_zone.as_deref())).collect()
    }

    /// For each Service with `externalTrafficPolicy: Local`: the nodes that have endpoints of it.
    fn local_endpoints(&self) -> BTreeMap<ObjectKey, BTreeMap<&str, Suitability>> {
        let services = self.services.iter().filter(|service| is_managed(service) && is_local(service));
        let mut nodes: BTreeMap<ObjectKey, BTreeMap<&str, Suitability>> =
            services.map(|service| (ObjectKey::of(&**service), BTreeMap::new())).collect();
        if nodes.is_empty() {
            return nodes;
        }
        for slice in &self.slices {
            let Some(nodes) = service_of(slice).and_then(|service| nodes.get_mut(&service)) else { continue };
            for endpoint in slice.endpoints.iter().flatten() {
                let Some(node) = endpoint.node_name.as_deref() else { continue };
                let conditions = endpoint.conditions.clone().unwrap_or_default();
                let suitability = match (conditions.ready.unwrap_or(true), conditions.serving.unwrap_or(true)) {
                    (true, _) => Suitability::Good,
                    (false, true) => Suitability::Draining,
                    (false, false) => continue,
                };
                let best = nodes.entry(node).or_insert(suitability);
                *best = suitability.min(*best);
            }
        }
        nodes
    }
}

fn service_of(slice: &EndpointSlice) -> Option<ObjectKey> {
    let service = slice.metadata.labels.as_ref()?.get(SERVICE_NAME_LABEL)?;
    Some(ObjectKey::new(namespace(&slice.metadata), service.clone()))
}

fn is_managed(service: &Service) -> bool {
    let is_balancer = service.spec.as_ref().is_some_and(|spec| spec.type_.as_deref() == Some("LoadBalancer"));
    is_balancer && service.metadata.annotations.as_ref().is_some_and(|annotations| annotations.contains_key(MANAGED))
}

fn is_local(service: &Service) -> bool {
    service.spec.as_ref().is_some_and(|spec| spec.external_traffic_policy.as_deref() == Some("Local"))
}

fn addresses(service: &Service) -> impl Iterator<Item = IpAddr> {
    let status = service.status.as_ref().and_then(|status| status.load_balancer.as_ref());
    let ingress = status.into_iter().flat_map(|balancer| balancer.ingress.iter().flatten());
    ingress.filter_map(|ingress| ingress.ip.as_ref()?.parse().ok())
}

fn interface_of(node: &Node) -> Option<MacAddress> {
    MacAddress::parse(node.metadata.annotations.as_ref()?.get(HARDWARE_ADDRESS)?)
}

/// A node needs an address of the same family, with which it passes connections on.
fn candidate<'a>(node: &'a Node, subnet: IpCidr, family: IpFamily, evacuated_zone: Option<&str>) -> Option<Candidate<'a>> {
    let labels = node.metadata.labels.as_ref();
    let is_excluded = labels.and_then(|labels| labels.get(NOT_BALANCED)).is_some_and(|value| value != "false");
    let addresses: Vec<IpAddr> = internal_addresses(node).collect();
    let is_neighbour = addresses.iter().any(|address| subnet.contains(*address));
    let has_family = addresses.iter().any(|address| IpFamily::of(*address) == family);
    if is_excluded || is_deleting(&node.metadata) || !is_neighbour || !has_family {
        return None;
    }
    let zone = labels.and_then(|labels| labels.get(ZONE_LABEL)).map(String::as_str);
    let suitability = if !is_ready(node) {
        Suitability::NotReady
    } else if zone.is_some() && zone == evacuated_zone {
        Suitability::Evacuated
    } else {
        Suitability::Good
    };
    Some(Candidate { name: name(&node.metadata), interface: interface_of(node), zone, suitability })
}

/// The candidates in their order. It changes little when a node comes or goes (rendezvous hashing). The best node of
/// each zone comes before all others, so that the next in line survives the failure of a zone.
fn line(address: IpAddr, mut candidates: Vec<Candidate<'_>>) -> Vec<Candidate<'_>> {
    candidates.sort_by_cached_key(|node| (node.suitability, rendezvous_hash(address, node.name), node.name.to_owned()));
    let mut zones = BTreeSet::new();
    let mut ranked: Vec<(Candidate<'_>, bool)> = candidates.into_iter().map(|node| (node, !zones.insert(node.zone))).collect();
    ranked.sort_by_key(|(node, is_zone_taken)| (node.suitability, *is_zone_taken));
    ranked.into_iter().map(|(node, _)| node).collect()
}

fn candidacy_in(line: &[Candidate<'_>], own: &str) -> Option<Candidacy> {
    let (first, others) = line.split_first()?;
    let must_leave = |node: &Candidate<'_>| node.suitability == Suitability::Evacuated && first.suitability == Suitability::Good;
    if first.name == own {
        let equals = others.iter().filter(|node| node.suitability == first.suitability).filter_map(|node| node.interface);
        let evacuated = others.iter().filter(|node| must_leave(node)).filter_map(|node| node.interface);
        return Some(Candidacy { equals: equals.collect(), evacuated: evacuated.collect(), ..Candidacy::default() });
    }
    let rank = line.iter().position(|node| node.name == own)?;
    Some(Candidacy { rank, is_away: must_leave(&line[rank]), ..Candidacy::default() })
}

/// Gives each address its own order of the nodes. Every node computes the same order.
fn rendezvous_hash(address: IpAddr, node: &str) -> u64 {
    xxh3_64(format!("{address} {node}").as_bytes())
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::{super::Rank, *};

    const ADDRESS: IpAddr = IpAddr::V4(std::net::Ipv4Addr::new(192, 0, 2, 200));

    fn node(number: u8, zone: &str, ready: &str) -> Arc<Node> {
        let node = json!({
            "metadata": {"name": format!("node-{number}"), "labels": {ZONE_LABEL: zone},
                "annotations": {HARDWARE_ADDRESS: MacAddress([2, 0xab, 0, 0, 0, number]).to_string()}},
            "status": {"addresses": [{"type": "InternalIP", "address": format!("192.0.2.{number}")}],
                "conditions": [{"type": "Ready", "status": ready}]},
        });
        Arc::new(serde_json::from_value(node).unwrap())
    }

    fn service(policy: &str, annotations: Value) -> Arc<Service> {
        let service = json!({
            "metadata": {"name": "web", "namespace": "n", "annotations": annotations},
            "spec": {"type": "LoadBalancer", "externalTrafficPolicy": policy},
            "status": {"loadBalancer": {"ingress": [{"ip": ADDRESS.to_string()}]}},
        });
        Arc::new(serde_json::from_value(service).unwrap())
    }

    fn slice(endpoints: Value) -> Arc<EndpointSlice> {
        let slice = json!({"addressType": "IPv4", "metadata": {"namespace": "n", "labels": {SERVICE_NAME_LABEL: "web"}}, "endpoints": endpoints});
        Arc::new(serde_json::from_value(slice).unwrap())
    }

    fn managed() -> Value {
        json!({MANAGED: "pool"})
    }

    /// The numbers of the nodes, in line.
    fn line_of(cluster: &Cluster) -> Vec<u8> {
        let subnet = "192.0.2.0/24".parse().unwrap();
        let rank =
            |number: u8| cluster.candidacies(&format!("node-{number}"), subnet).get(&ADDRESS).map(|candidacy| candidacy.rank);
        let mut line: Vec<(Rank, u8)> = (1..100).filter_map(|number| Some((rank(number)?, number))).collect();
        line.sort_unstable();
        assert!(line.iter().enumerate().all(|(position, (rank, _))| position == *rank), "each rank has one node: {line:?}");
        line.into_iter().map(|(_, number)| number).collect()
    }

    fn cluster(nodes: Vec<Arc<Node>>) -> Cluster {
        Cluster { services: vec![service("Cluster", managed())], slices: Vec::new(), nodes, evacuated_zone: None }
    }

    #[test]
    fn the_line_changes_little_when_a_node_leaves() {
        let nodes: Vec<_> = (1..=9).map(|number| node(number, "zone-a", "True")).collect();
        let all = line_of(&cluster(nodes.clone()));
        assert_eq!(all.len(), 9);
        for gone in 1..=9 {
            let rest = nodes.iter().filter(|node| node.metadata.name != Some(format!("node-{gone}"))).cloned().collect();
            let expected: Vec<u8> = all.iter().copied().filter(|number| *number != gone).collect();
            assert_eq!(line_of(&cluster(rest)), expected);
        }
    }

    #[test]
    fn the_next_in_line_is_in_another_zone_and_nodes_that_are_not_ready_come_last() {
        let zone = |number: u8| ["zone-a", "zone-b", "zone-c"][usize::from(number / 10)];
        let ready = |number: u8| if number % 10 == 1 { "Unknown" } else { "True" };
        let numbers = [1, 2, 3, 4, 11, 12, 13, 14, 21, 22, 23, 24];
        let line = line_of(&cluster(numbers.map(|number| node(number, zone(number), ready(number))).to_vec()));
        let zones: BTreeSet<&str> = line[..3].iter().map(|number| zone(*number)).collect();
        assert_eq!(zones.len(), 3, "{line:?}");
        assert_eq!(line[9..].iter().copied().collect::<BTreeSet<u8>>(), BTreeSet::from([1, 11, 21]), "{line:?}");
    }

    #[test]
    fn the_first_in_line_knows_the_interfaces_of_its_equals() {
        let mut nodes: Vec<_> = (1..=4).map(|number| node(number, "zone-a", "True")).collect();
        let line = line_of(&cluster(nodes.clone()));
        nodes[usize::from(line[1]) - 1] = node(line[1], "zone-a", "Unknown");
        let unreadable = BTreeMap::from([(HARDWARE_ADDRESS.to_owned(), "02:ab".to_owned())]);
        Arc::make_mut(&mut nodes[usize::from(line[2]) - 1]).metadata.annotations = Some(unreadable);
        let candidacies = cluster(nodes).candidacies(&format!("node-{}", line[0]), "192.0.2.0/24".parse().unwrap());
        assert_eq!(candidacies[&ADDRESS].equals, BTreeSet::from([MacAddress([2, 0xab, 0, 0, 0, line[3]])]));
    }

    #[test]
    fn some_nodes_never_answer() {
        let mut excluded = (*node(1, "zone-a", "True")).clone();
        excluded.metadata.labels.get_or_insert_default().insert(NOT_BALANCED.to_owned(), String::new());
        let mut elsewhere = (*node(2, "zone-a", "True")).clone();
        elsewhere.status =
            serde_json::from_value(json!({"addresses": [{"type": "InternalIP", "address": "198.51.100.2"}]})).unwrap();
        assert_eq!(line_of(&cluster(vec![Arc::new(excluded), Arc::new(elsewhere), node(3, "zone-a", "True")])), [3]);
        assert_eq!(
            line_of(&cluster(vec![node(200, "zone-a", "True"), node(3, "zone-a", "True")])),
            [0; 0],
            "a node has the address"
        );
    }

    #[test]
    fn local_traffic_needs_an_endpoint_on_the_node() {
        let on = |node: &str, ready: bool, serving: bool| json!({"addresses": ["10.1.0.1"], "nodeName": node, "conditions": {"ready": ready, "serving": serving}});
        let nodes: Vec<_> = (1..=4).map(|number| node(number, "zone-a", "True")).collect();
        let slices =
            vec![slice(json!([on("node-2", false, true), on("node-3", false, false)])), slice(json!([on("node-4", true, true)]))];
        let local = Cluster { services: vec![service("Local", managed())], slices, nodes: nodes.clone(), evacuated_zone: None };
        assert_eq!(line_of(&local), [4, 2], "first the ready endpoint, then the one that shuts down");
        let foreign = Cluster { services: vec![service("Cluster", json!({}))], slices: Vec::new(), nodes, evacuated_zone: None };
        assert_eq!(line_of(&foreign), [0; 0], "another controller gave the address");
    }

    #[test]
    fn only_nodes_with_an_ipv6_address_answer_for_one() {
        let addresses = ["192.0.2.2", "fd00::2"].map(|address| json!({"type": "InternalIP", "address": address}));
        let mut dual_stack = (*node(2, "zone-a", "True")).clone();
        dual_stack.status = serde_json::from_value(json!({"addresses": addresses})).unwrap();
        let mut cluster = cluster(vec![node(1, "zone-a", "True"), Arc::new(dual_stack)]);
        Arc::make_mut(&mut cluster.services[0]).status =
            serde_json::from_value(json!({"loadBalancer": {"ingress": [{"ip": "fd00::200"}]}})).unwrap();
        let candidacies = |node| cluster.candidacies(node, "192.0.2.0/24".parse().unwrap());
        assert_eq!(candidacies("node-1"), BTreeMap::new());
        assert_eq!(candidacies("node-2"), BTreeMap::from([("fd00::200".parse().unwrap(), Candidacy::default())]));
    }
}
