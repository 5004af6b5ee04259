//! The checks that a new pod must pass, with the kubelet's reasons and messages. The scheduler makes them too, but a pod can name
//! its node itself, and a cluster can have several schedulers. No I/O.

use std::{borrow::Cow, collections::BTreeSet};

use k8s_openapi::api::core::v1::{Node, Pod};
use kube::ResourceExt;
use trireme_placement::nodes::{HostPort, LabelMap, NodeAffinity, Taint, TaintEffect, Toleration, host_ports, is_extended};
use trireme_primitives::pod_resources::pod_requests;

use crate::{
    capacity::allocatable::Capacity,
    pod::{
        model,
        qos::{QosClass, qos_class},
        resources::{Amounts, amount, amount_in},
        tracked::PodFailure,
    },
};

/// The reasons for the resources that every node has, in the order in which they are checked.
const OUT_OF: [&str; 4] = ["OutOfpods", "OutOfcpu", "OutOfmemory", "OutOfephemeral-storage"];
const PRESSURES: [&str; 3] = ["MemoryPressure", "DiskPressure", "PIDPressure"];

/// What the agent needs to know of its Node object.
#[derive(Debug)]
pub struct NodeView {
    name: String,
    labels: LabelMap,
    /// Those with the effect `NoExecute`.
    taints: Vec<Taint>,
    allocatable: Amounts,
    pressures: Vec<&'static str>,
    pub is_ready: bool,
    pub uid: String,
    /// The unique names of the volumes that the control plane has given to the node.
    pub attached_volumes: BTreeSet<String>,
}

impl NodeView {
    /// Only the extended resources and the huge pages come from the object. The agent knows the others better.
    pub fn new(node: &Node, own: Capacity, max_pods: u32) -> Self {
        let capacity = node.status.as_ref().and_then(|status| status.capacity.as_ref());
        let extended = capacity.into_iter().flatten().filter(|(name, _)| is_extended(name) || name.starts_with("hugepages-"));
        let extended = extended.map(|(name, _)| (name.clone(), amount_in(capacity, name).unwrap_or(0)));
        let own = [
            ("pods", u64::from(max_pods)),
            ("cpu", own.cpu_millis),
            ("memory", own.memory_bytes),
            ("ephemeral-storage", own.ephemeral_storage_bytes),
        ];
        let own = own.map(|(name, amount)| (name.to_owned(), i64::try_from(amount).unwrap_or(i64::MAX)));
        let taints = node.spec.iter().flat_map(|spec| spec.taints.iter().flatten()).filter_map(Taint::new);
        let attached = node.status.iter().flat_map(|status| status.volumes_attached.iter().flatten());
        Self {
            name: node.name_any(),
            labels: node.labels().clone(),
            taints: taints.filter(|taint| taint.effect == TaintEffect::NoExecute).collect(),
            allocatable: extended.chain(own).collect(),
            pressures: PRESSURES.into_iter().filter(|kind| has_true_condition(node, kind)).collect(),
            is_ready: has_true_condition(node, "Ready"),
            uid: node.uid().unwrap_or_default(),
            attached_volumes: attached.map(|volume| volume.name.clone()).collect(),
        }
    }

    /// Why the node refuses the pod, whatever else runs on it.
    pub fn refusal(&self, pod: &Pod) -> Option<PodFailure> {
        let spec = model::spec(pod);
        let tolerations: Vec<Toleration> = spec.tolerations.iter().flatten().filter_map(Toleration::new).collect();
        if !self.bears_pressure(pod, &tolerations) {
            return Some(PodFailure::new("Evicted", format!("The node had condition: [{}]. ", self.pressures.join(" "))));
        }
        if pod.labels().get("kubernetes.io/os").is_some_and(|os| os != "linux") {
            let message = "Failed to admit pod as the `kubernetes.io/os` label doesn't match node label";
            return Some(PodFailure::new("PodOSSelectorNodeLabelDoesNotMatch", message));
        }
        if !NodeAffinity::new(&spec).matches(&self.name, &self.labels) {
            return Some(failed_predicate("NodeAffinity", "node(s) didn't match Pod's node affinity/selector"));
        }
        let is_tainted = self.taints.iter().any(|taint| !taint.is_tolerated_by(&tolerations));
        is_tainted.then(|| failed_predicate("TaintToleration", "node(s) had taints that the pod didn't tolerate"))
    }

    fn bears_pressure(&self, pod: &Pod, tolerations: &[Toleration]) -> bool {
        match self.pressures[..] {
            [] => true,
            _ if model::is_critical(pod) => true,
            ["MemoryPressure"] => {
                let key = "node.kubernetes.io/memory-pressure".to_owned();
                let taint = Taint { key, value: String::new(), effect: TaintEffect::NoSchedule };
                qos_class(pod) != QosClass::BestEffort || taint.is_tolerated_by(tolerations)
            }
            _ => false,
        }
    }

    /// The resources that do not suffice for `demand` next to the `others`.
    pub fn shortages(&self, demand: &PodRequests, others: &[&PodRequests]) -> Vec<Shortage> {
        let mut shortages = Vec::new();
        for (resource, &requested) in &demand.requests {
            let capacity = match self.allocatable.get(resource) {
                Some(capacity) => *capacity,
                // An extended resource that the node does not have may belong to the cluster, where a scheduler manages it.
                None if is_extended(resource) => continue,
                None => 0,
            };
            let used = others.iter().map(|other| other.amount_of(resource)).fold(0, i64::saturating_add);
            if requested > capacity - used {
                shortages.push(Shortage { resource: resource.clone(), requested, used, capacity });
            }
        }
        shortages.sort_by_key(Shortage::rank);
        shortages
    }
}

fn has_true_condition(node: &Node, kind: &str) -> bool {
    let mut conditions = node.status.iter().flat_map(|status| status.conditions.iter().flatten());
    conditions.any(|condition| condition.type_ == kind && condition.status == "True")
}

/// What a pod takes from its node.
#[derive(Debug, PartialEq)]
pub struct PodRequests {
    /// All are more than zero.
    requests: Amounts,
    /// Sorted.
    ports: Vec<HostPort>,
}

impl PodRequests {
    pub fn new(pod: &Pod) -> Self {
        let spec = model::spec(pod);
        let requests = pod_requests(&spec).into_iter().map(|(name, quantity)| (amount(&name, quantity), name));
        let requests = requests.filter(|(amount, name)| *amount > 0 && !model::is_claimed_resource(pod, name));
        let requests = requests.map(|(amount, name)| (name, amount));
        let mut ports = host_ports(&spec);
        ports.sort();
        Self { requests: requests.chain([("pods".to_owned(), 1)]).collect(), ports }
    }

    pub fn amount_of(&self, resource: &str) -> i64 {
        self.requests.get(resource).copied().unwrap_or(0)
    }

    /// The refusal if one of the `others` has a host port of this pod.
    pub fn port_conflict(&self, others: &[&PodRequests]) -> Option<PodFailure> {
        let is_taken = others.iter().any(|other| self.covers_a_port_of(other) || other.covers_a_port_of(self));
        is_taken.then(|| failed_predicate("NodePorts", "node(s) didn't have free ports for the requested pod ports"))
    }

    /// Whether this pod has a port of the other one, on the same address or on all.
    fn covers_a_port_of(&self, other: &PodRequests) -> bool {
        let has = |port: &HostPort| self.ports.binary_search(port).is_ok();
        !self.ports.is_empty()
            && other.ports.iter().any(|port| has(port) || has(&HostPort { address: "0.0.0.0".to_owned(), ..port.clone() }))
    }
}

/// A resource of which a node has too little for a pod.
#[derive(Debug)]
pub struct Shortage {
    pub resource: String,
    pub requested: i64,
    used: i64,
    pub capacity: i64,
}

impl Shortage {
    pub fn missing(&self) -> i64 {
        self.requested.saturating_sub(self.capacity - self.used)
    }

    pub fn refusal(&self) -> PodFailure {
        let Self { resource, requested, used, capacity } = self;
        PodFailure {
            reason: OUT_OF.get(self.rank()).map_or_else(|| Cow::Owned(format!("OutOf{resource}")), |known| Cow::Borrowed(*known)),
            message: format!(
                "Node didn't have enough resource: {resource}, requested: {requested}, used: {used}, capacity: {capacity}"
            ),
        }
    }

    fn rank(&self) -> usize {
        OUT_OF.iter().position(|reason| reason.strip_prefix("OutOf") == Some(&self.resource)).unwrap_or(OUT_OF.len())
    }
}

fn failed_predicate(name: &'static str, why: &str) -> PodFailure {
    PodFailure::new(name, format!("Predicate {name} failed: {why}"))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::pod::fixture::pod;

    #[test]
    fn under_pressure_only_some_pods_are_accepted() {
        let specs = [
            json!({ "containers": [] }),
            json!({ "containers": [], "tolerations": [{ "operator": "Exists" }] }),
            json!({ "containers": [{ "name": "a", "resources": { "requests": { "cpu": "1" } } }] }),
            json!({ "containers": [], "priority": 2_000_000_000 }),
        ];
        for (kind, accepted) in
            [("Ready", [true; 4]), ("MemoryPressure", [false, true, true, true]), ("DiskPressure", [false, false, false, true])]
        {
            let node = serde_json::from_value(json!({ "status": { "conditions": [{ "type": kind, "status": "True" }] } }));
            let view = NodeView::new(&node.unwrap(), Capacity::default(), 1);
            assert_eq!(specs.clone().map(|spec| view.refusal(&pod(spec)).is_none()), accepted, "{kind}");
        }
    }
}
