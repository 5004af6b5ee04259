//! Capacity: what pods request and are limited to, summed up for nodes, zones and namespaces. No I/O.

use std::collections::{BTreeMap, HashMap};

use k8s_openapi::api::core::v1::{Node, Pod, PodSpec};
use serde::Serialize;
use trireme_controlloop::meta::{controller_of, name, namespace};
use trireme_placement::{
    nodes::{is_ready, taints},
    zones::{Zone, zone_label},
};
use trireme_primitives::{
    pod_resources::{Amounts, pod_limits, pod_requests},
    quantity::Quantity,
};

use crate::objects::{Summaries, decode};

/// The resources that every node has.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize)]
#[serde(rename_all = "camelCase")]
struct Resources {
    cpu_millis: i64,
    memory_bytes: i64,
    pods: i64,
}

impl Resources {
    fn from_amounts(amounts: &Amounts) -> Self {
        Self {
            cpu_millis: amounts.get("cpu").map_or(0, |cpu| cpu.millis()),
            memory_bytes: amounts.get("memory").map_or(0, |memory| memory.value()),
            pods: amounts.get("pods").map_or(0, |pods| pods.value()),
        }
    }

    /// Saturates, because any user can create a pod that requests the largest number.
    fn add(&mut self, other: Self) {
        self.cpu_millis = self.cpu_millis.saturating_add(other.cpu_millis);
        self.memory_bytes = self.memory_bytes.saturating_add(other.memory_bytes);
        self.pods = self.pods.saturating_add(other.pods);
    }

    fn minus(self, other: Self) -> Self {
        Self {
            cpu_millis: self.cpu_millis.saturating_sub(other.cpu_millis),
            memory_bytes: self.memory_bytes.saturating_sub(other.memory_bytes),
            pods: self.pods.saturating_sub(other.pods),
        }
    }

    fn at_least_zero(self) -> Self {
        Self { cpu_millis: self.cpu_millis.max(0), memory_bytes: self.memory_bytes.max(0), pods: self.pods.max(0) }
    }
}

/// The requests and limits of some pods. `requests.pods` is their number.
#[derive(Clone, Copy, Debug, Default, Serialize)]
pub struct Allocation {
    requests: Resources,
    limits: Resources,
}

impl Allocation {
    fn add(&mut self, other: Self) {
        self.requests.add(other.requests);
        self.limits.add(other.limits);
    }
}

pub struct NodeCapacity {
    zone: String,
    allocatable: Resources,
    /// Whether the scheduler can place a pod without tolerations here.
    accepts_pods: bool,
}

impl NodeCapacity {
    pub fn of(json: &[u8]) -> Option<Self> {
        let node: Node = decode(json)?;
        let mut allocatable = Amounts::new();
        for (resource, amount) in node.status.iter().flat_map(|status| status.allocatable.iter().flatten()) {
            allocatable.insert(resource.clone(), Quantity::parse(&amount.0).ok()?);
        }
        let is_cordoned = node.spec.as_ref().and_then(|spec| spec.unschedulable).unwrap_or(false);
        let is_tainted = taints(&node).iter().any(|taint| taint.effect != "PreferNoSchedule");
        Some(Self {
            zone: zone_label(&node).to_owned(),
            allocatable: Resources::from_amounts(&allocatable),
            accepts_pods: is_ready(&node) && !is_cordoned && !is_tainted,
        })
    }
}

pub struct PodAllocation {
    node: String,
    allocation: Allocation,
    /// Whether another node has to take the pod over when its own is lost.
    needs_replacement: bool,
}

impl PodAllocation {
    /// `None` for a pod that holds no resources: one that has no node yet, or has finished.
    pub fn of(json: &[u8]) -> Option<Self> {
        let pod: Pod = decode(json)?;
        let phase = pod.status.as_ref().and_then(|status| status.phase.as_deref());
        if matches!(phase, Some("Succeeded" | "Failed")) {
            return None;
        }
        let spec = pod.spec.as_ref()?;
        let belongs_to_node = controller_of(&pod.metadata).is_some_and(|owner| matches!(&*owner.kind, "DaemonSet" | "Node"));
        Some(Self {
            node: spec.node_name.clone()?,
            allocation: Allocation {
                requests: Resources { pods: 1, ..Resources::from_amounts(&pod_requests(spec)) },
                limits: Resources::from_amounts(&pod_limits(spec)),
            },
            needs_replacement: !belongs_to_node && pod.metadata.deletion_timestamp.is_none(),
        })
    }
}

/// The report on the whole cluster. Its lists are ordered by name.
#[derive(Serialize)]
pub struct ClusterCapacity<'a> {
    nodes: Vec<NodeEntry<'a>>,
    zones: Vec<ZoneEntry<'a>>,
    namespaces: Vec<NamespaceEntry<'a>>,
}

#[derive(Serialize)]
struct NodeEntry<'a> {
    name: &'a str,
    zone: &'a str,
    allocatable: Resources,
    #[serde(flatten)]
    allocation: Allocation,
}

#[derive(Default, Serialize)]
#[serde(rename_all = "camelCase")]
struct ZoneEntry<'a> {
    /// The zone's label. Empty for the nodes without a zone.
    name: &'a str,
    /// The name of the Zone object, which differs from a label that is not a valid name.
    object_name: Option<&'a str>,
    allocatable: Resources,
    #[serde(flatten)]
    allocation: Allocation,
    /// What stays unrequested in the other zones after they have taken over this zone's pods. Negative if they cannot.
    spare_if_lost: Resources,
    /// What is unrequested on the zone's nodes that accept pods.
    #[serde(skip)]
    free: Resources,
    /// The requests of the zone's pods that would need a replacement.
    #[serde(skip)]
    displaced: Resources,
}

#[derive(Serialize)]
struct NamespaceEntry<'a> {
    name: &'a str,
    #[serde(flatten)]
    allocation: Allocation,
}

impl<'a> ClusterCapacity<'a> {
    pub fn new(zones: &'a [Zone], nodes: &'a Summaries<NodeCapacity>, pods: &'a Summaries<PodAllocation>) -> Self {
        let mut by_node: HashMap<&str, Allocation> = HashMap::new();
        let mut displaced_by_node: HashMap<&str, Resources> = HashMap::new();
        let mut by_namespace: BTreeMap<&str, Allocation> = BTreeMap::new();
        for (path, pod) in pods.iter() {
            by_node.entry(&pod.node).or_default().add(pod.allocation);
            by_namespace.entry(namespace_of(path)).or_default().add(pod.allocation);
            if pod.needs_replacement {
                displaced_by_node.entry(&pod.node).or_default().add(pod.allocation.requests);
            }
        }

        let mut node_entries = Vec::new();
        let mut by_zone: BTreeMap<&str, ZoneEntry<'a>> = BTreeMap::new();
        let mut free_in_cluster = Resources::default();
        for (name, node) in nodes.iter() {
            let allocation = by_node.remove(name).unwrap_or_default();
            node_entries.push(NodeEntry { name, zone: &node.zone, allocatable: node.allocatable, allocation });
            let zone = by_zone.entry(&node.zone).or_insert_with(|| ZoneEntry { name: &node.zone, ..ZoneEntry::default() });
            zone.allocatable.add(node.allocatable);
            zone.allocation.add(allocation);
            zone.displaced.add(displaced_by_node.remove(name).unwrap_or_default());
            if node.accepts_pods {
                let free = node.allocatable.minus(allocation.requests).at_least_zero();
                zone.free.add(free);
                free_in_cluster.add(free);
            }
        }
        for zone in by_zone.values_mut() {
            zone.spare_if_lost = free_in_cluster.minus(zone.free).minus(zone.displaced);
        }
        for object in zones {
            if let Some(zone) = by_zone.get_mut(object.status.label.as_str()) {
                zone.object_name = Some(name(&object.metadata));
            }
        }
        Self {
            nodes: node_entries,
            zones: by_zone.into_values().collect(),
            namespaces: by_namespace.into_iter().map(|(name, allocation)| NamespaceEntry { name, allocation }).collect(),
        }
    }

    pub fn by_namespace(&self) -> HashMap<String, Allocation> {
        self.namespaces.iter().map(|entry| (entry.name.to_owned(), entry.allocation)).collect()
    }
}

fn namespace_of(pod_path: &str) -> &str {
    pod_path.split_once('/').map_or("", |(namespace, _)| namespace)
}

/// The paths of the pods on each node.
pub fn pods_by_node(pods: &Summaries<PodAllocation>) -> HashMap<String, Vec<String>> {
    let mut by_node: HashMap<&str, Vec<String>> = HashMap::new();
    for (path, pod) in pods.iter() {
        by_node.entry(&pod.node).or_default().push(path.to_owned());
    }
    by_node.into_iter().map(|(node, paths)| (node.to_owned(), paths)).collect()
}

/// All resources of one pod, including extended ones such as GPUs, as Kubernetes quantities.
#[derive(Serialize)]
pub struct PodResources {
    namespace: String,
    name: String,
    requests: BTreeMap<String, String>,
    limits: BTreeMap<String, String>,
}

impl PodResources {
    pub fn of(json: &[u8]) -> Option<Self> {
        let pod: Pod = decode(json)?;
        let spec: &PodSpec = pod.spec.as_ref()?;
        Some(Self {
            namespace: namespace(&pod.metadata).to_owned(),
            name: name(&pod.metadata).to_owned(),
            requests: as_text(pod_requests(spec)),
            limits: as_text(pod_limits(spec)),
        })
    }
}

fn as_text(amounts: Amounts) -> BTreeMap<String, String> {
    amounts.into_iter().map(|(resource, amount)| (resource, amount.to_string())).collect()
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};
    use trireme_primitives::zones::ZONE_LABEL;

    use super::*;
    use crate::objects::summaries;

    fn node(zone: &str, spec: &Value) -> Value {
        let status = json!({
            "allocatable": { "cpu": "4", "memory": "1Gi", "pods": "10" },
            "conditions": [{ "type": "Ready", "status": "True" }],
        });
        json!({ "metadata": { "labels": { ZONE_LABEL: zone } }, "spec": spec, "status": status })
    }

    fn pod(node: &str, cpu: &str) -> Value {
        let resources = json!({ "requests": { "cpu": cpu }, "limits": { "cpu": "8" } });
        json!({ "metadata": {}, "spec": { "nodeName": node, "containers": [{ "name": "c", "resources": resources }] } })
    }

    /// The cluster has the node `a` in the zone `a`, and `b` in `b`.
    fn report(spec_of_b: &Value, pods: &[(&str, Value)]) -> Value {
        let nodes = vec![("a".to_owned(), node("a", &json!({}))), ("b".to_owned(), node("b", spec_of_b))];
        let pods = pods.iter().map(|(path, pod)| ((*path).to_owned(), pod.clone())).collect();
        json!(ClusterCapacity::new(&[], &summaries(nodes, NodeCapacity::of), &summaries(pods, PodAllocation::of)))
    }

    #[test]
    fn finished_and_unscheduled_pods_hold_nothing() {
        let mut finished = pod("a", "1");
        finished["status"] = json!({ "phase": "Succeeded" });
        let mut unscheduled = pod("a", "1");
        unscheduled["spec"]["nodeName"] = Value::Null;
        let pods = [("x/1", finished), ("x/2", unscheduled), ("x/3", pod("a", "250m")), ("y/4", pod("a", "500m"))];
        let report = report(&json!({}), &pods);
        assert_eq!(report["nodes"][0]["requests"], json!({ "cpuMillis": 750, "memoryBytes": 0, "pods": 2 }));
        assert_eq!(report["zones"][0]["limits"]["cpuMillis"], 16_000);
        assert_eq!(report["namespaces"][0]["requests"], json!({ "cpuMillis": 250, "memoryBytes": 0, "pods": 1 }));
    }

    #[test]
    fn the_spare_capacity_counts_only_usable_nodes_and_pods_that_move() {
        let mut daemon = pod("a", "500m");
        daemon["metadata"]["ownerReferences"] =
            json!([{ "apiVersion": "apps/v1", "kind": "DaemonSet", "name": "d", "uid": "1", "controller": true }]);
        let pods = [("x/daemon", daemon), ("x/moves", pod("a", "2")), ("x/stays", pod("b", "1"))];
        let cases = [
            (json!({}), 1000),
            (json!({ "taints": [{ "key": "k", "effect": "PreferNoSchedule" }] }), 1000),
            (json!({ "taints": [{ "key": "k", "effect": "NoSchedule" }] }), -2000),
            (json!({ "unschedulable": true }), -2000),
        ];
        for (spec, spare_millis) in cases {
            assert_eq!(report(&spec, &pods)["zones"][0]["spareIfLost"]["cpuMillis"], spare_millis, "{spec}");
        }
    }

    #[test]
    fn huge_requests_do_not_overflow() {
        let report = report(&json!({}), &[("x/1", pod("a", "9P")), ("x/2", pod("a", "9P"))]);
        assert_eq!(report["nodes"][0]["requests"]["cpuMillis"], i64::MAX);
    }
}
