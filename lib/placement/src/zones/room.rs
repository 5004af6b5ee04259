//! An estimate of where pods would fit: by CPU, memory, the number of pods, node affinity and taints. The scheduler has more rules,
//! so a pod that fits here may still stay Pending.

use std::collections::BTreeMap;

use k8s_openapi::api::core::v1::{Node, PodSpec};
use trireme_controlloop::meta::name;
use trireme_primitives::quantity::Quantity;

use super::zone_label;
use crate::{
    nodes::{LabelMap, NodeAffinity, Taint, TaintEffect, Toleration},
    pod_summary::PodSummary,
};

/// In thousandths.
#[derive(Clone, Copy, Debug)]
struct Amounts {
    cpu: i64,
    memory: i64,
    pods: i64,
}

impl Amounts {
    fn requested_by(pod: &PodSummary) -> Amounts {
        Amounts { cpu: pod.request_millis("cpu"), memory: pod.request_millis("memory"), pods: 1000 }
    }

    fn allocatable_on(node: &Node) -> Amounts {
        let allocatable = node.status.as_ref().and_then(|status| status.allocatable.as_ref());
        let millis = |resource: &str| {
            let text = allocatable.and_then(|amounts| amounts.get(resource));
            text.and_then(|text| Quantity::parse(&text.0).ok()).map_or(0, Quantity::millis)
        };
        Amounts { cpu: millis("cpu"), memory: millis("memory"), pods: millis("pods") }
    }

    fn covers(self, wanted: Amounts) -> bool {
        self.cpu >= wanted.cpu && self.memory >= wanted.memory && self.pods >= wanted.pods
    }

    /// How many times `wanted` fits.
    fn times(self, wanted: Amounts) -> i64 {
        let pairs = [(self.cpu, wanted.cpu), (self.memory, wanted.memory), (self.pods, wanted.pods)];
        pairs.into_iter().filter_map(|(free, wanted)| free.checked_div(wanted)).min().unwrap_or(0)
    }

    fn subtract(&mut self, used: Amounts) {
        self.cpu = self.cpu.saturating_sub(used.cpu).max(0);
        self.memory = self.memory.saturating_sub(used.memory).max(0);
        self.pods = self.pods.saturating_sub(used.pods).max(0);
    }
}

/// What a pod needs of a node.
#[derive(Clone, Debug)]
pub struct Demand {
    amounts: Amounts,
    affinity: NodeAffinity,
    tolerations: Vec<Toleration>,
}

impl Demand {
    /// `spec` is that of the pod or of its template.
    pub fn of(pod: &PodSummary, spec: &PodSpec) -> Demand {
        let tolerations = spec.tolerations.iter().flatten().filter_map(Toleration::new).collect();
        Demand { amounts: Amounts::requested_by(pod), affinity: NodeAffinity::new(spec), tolerations }
    }
}

#[derive(Clone, Debug)]
struct NodeRoom {
    zone: String,
    labels: LabelMap,
    /// Those that keep new pods away.
    taints: Vec<Taint>,
    free: Amounts,
}

impl NodeRoom {
    fn fits(&self, name: &str, demand: &Demand) -> bool {
        self.free.covers(demand.amounts)
            && self.taints.iter().all(|taint| taint.is_tolerated_by(&demand.tolerations))
            && demand.affinity.matches(name, &self.labels)
    }
}

/// What is free on the nodes that take pods.
#[derive(Clone, Debug, Default)]
pub struct Room {
    nodes: BTreeMap<String, NodeRoom>,
}

impl Room {
    /// `nodes` are those that are ready, and `pods` those that have not finished.
    pub fn of<'a>(nodes: impl IntoIterator<Item = &'a Node>, pods: impl IntoIterator<Item = &'a PodSummary>) -> Room {
        let mut room = Room::default();
        for node in nodes {
            if node.spec.as_ref().is_some_and(|spec| spec.unschedulable == Some(true)) {
                continue;
            }
            let taints = node.spec.iter().flat_map(|spec| spec.taints.iter().flatten()).filter_map(Taint::new);
            let on_node = NodeRoom {
                zone: zone_label(node).to_owned(),
                labels: node.metadata.labels.clone().unwrap_or_default(),
                taints: taints.filter(|taint| taint.effect != TaintEffect::PreferNoSchedule).collect(),
                free: Amounts::allocatable_on(node),
            };
            room.nodes.insert(name(&node.metadata).to_owned(), on_node);
        }
        for pod in pods {
            let node = pod.spec.as_ref().and_then(|spec| spec.node_name.as_deref());
            if let Some(node) = node.and_then(|node| room.nodes.get_mut(node)) {
                node.free.subtract(Amounts::requested_by(pod));
            }
        }
        room
    }

    /// How many more pods with this demand fit.
    pub fn count(&self, demand: &Demand) -> u64 {
        let fitting = self.nodes.iter().filter(|(name, node)| node.fits(name, demand));
        fitting.map(|(_, node)| node.free.times(demand.amounts).unsigned_abs()).fold(0, u64::saturating_add)
    }

    /// Reserves room on the emptiest node that fits, in a zone that `is_allowed`. Returns whether there was one.
    pub fn take(&mut self, demand: &Demand, is_allowed: impl Fn(&str) -> bool) -> bool {
        let fitting = self.nodes.iter_mut().filter(|(name, node)| is_allowed(&node.zone) && node.fits(name, demand));
        let Some((_, node)) = fitting.max_by_key(|(_, node)| (node.free.cpu, node.free.memory)) else { return false };
        node.free.subtract(demand.amounts);
        true
    }
}

#[cfg(test)]
mod tests {
    use k8s_openapi::api::core::v1::Pod;
    use serde_json::{Value, json};

    use super::*;

    fn node(name: &str, spec: Value) -> Node {
        let labels = json!({ "topology.kubernetes.io/zone": name });
        let status = json!({ "allocatable": { "cpu": "2", "memory": "1Gi", "pods": "3" } });
        serde_json::from_value(json!({ "metadata": { "name": name, "labels": labels }, "spec": spec, "status": status })).unwrap()
    }

    fn pod(requests: Value, mut spec: Value) -> Pod {
        spec["containers"] = json!([{ "name": "c", "resources": { "requests": requests } }]);
        serde_json::from_value(json!({ "metadata": {}, "spec": spec })).unwrap()
    }

    #[test]
    fn pods_fit_until_an_amount_is_used_up() {
        let nodes = [
            node("used", json!({})),
            node("tainted", json!({ "taints": [{ "key": "k", "effect": "NoSchedule" }] })),
            node("cordoned", json!({ "unschedulable": true })),
            node("excluded", json!({})),
        ];
        let running = PodSummary::of(&pod(json!({ "cpu": "1500m" }), json!({ "nodeName": "used" })));
        let tolerant = json!({ "tolerations": [{ "operator": "Exists" }] });
        for (requests, spec, expected) in [
            (json!({}), json!({}), 2),
            (json!({ "cpu": "500m" }), json!({}), 1),
            (json!({ "memory": "600Mi" }), json!({}), 1),
            (json!({ "cpu": "1" }), json!({}), 0),
            (json!({ "cpu": "1" }), tolerant, 2),
            (json!({}), json!({ "nodeSelector": { "disk": "ssd" } }), 0),
        ] {
            let wanted = pod(requests, spec);
            let demand = Demand::of(&PodSummary::of(&wanted), wanted.spec.as_ref().unwrap());
            let mut room = Room::of(&nodes, [&running]);
            assert_eq!((0..10).filter(|_| room.take(&demand, |zone| zone != "excluded")).count(), expected, "{wanted:?}");
        }
    }
}
