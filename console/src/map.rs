//! The map: each zone with its masters and nodes, and the pods of each node. No I/O.

use std::collections::{BTreeMap, HashMap, HashSet};

use k8s_openapi::{
    api::core::v1::{ContainerState, Node},
    apimachinery::pkg::apis::meta::v1::Time,
};
use serde::{Deserialize, Serialize, de::IgnoredAny};
use trireme_placement::{
    nodes::is_ready,
    zones::{Link, Zone, ZoneState, zone_label},
};

use crate::objects::{Summaries, decode};

/// In a cluster with more pods, the map only counts them.
const NAMED_PODS_LIMIT: usize = 1000;

pub struct NodeSummary {
    zone: String,
    is_ready: bool,
    is_cordoned: bool,
}

impl NodeSummary {
    pub fn of(json: &[u8]) -> Option<Self> {
        let node: Node = decode(json)?;
        let is_cordoned = node.spec.as_ref().and_then(|spec| spec.unschedulable).unwrap_or(false);
        Some(Self { zone: zone_label(&node).to_owned(), is_ready: is_ready(&node), is_cordoned })
    }
}

pub struct PodPlace {
    /// Empty until it is scheduled.
    node: String,
    state: PodState,
    is_failing: bool,
}

#[derive(Clone, Copy, Serialize)]
#[serde(rename_all = "camelCase")]
enum PodState {
    Ready,
    NotReady,
    Terminating,
}

/// The fields of a pod that the map reads. Skipping the others is several times faster than decoding them.
#[derive(Default, Deserialize)]
#[serde(default)]
struct PodFields {
    metadata: Metadata,
    spec: Spec,
    status: PodStatus,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct Metadata {
    deletion_timestamp: Option<IgnoredAny>,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct Spec {
    node_name: String,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct PodStatus {
    phase: String,
    conditions: Vec<Condition>,
    init_container_statuses: Vec<ContainerStatus>,
    container_statuses: Vec<ContainerStatus>,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct ContainerStatus {
    state: ContainerState,
}

impl ContainerStatus {
    /// Whether the container has crashed, or cannot be started. Lists show such a pod in red, and so does the map.
    fn is_failing(&self) -> bool {
        if let Some(end) = &self.state.terminated {
            return end.exit_code != 0;
        }
        let reason = self.state.waiting.as_ref().and_then(|waiting| waiting.reason.as_deref());
        !matches!(reason, None | Some("ContainerCreating" | "PodInitializing"))
    }
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct Condition {
    r#type: String,
    status: String,
}

impl PodPlace {
    /// `None` for a pod that has finished.
    pub fn of(json: &[u8]) -> Option<Self> {
        let PodFields { metadata, spec, status } = decode(json)?;
        let state = if metadata.deletion_timestamp.is_some() {
            PodState::Terminating
        } else if status.conditions.iter().any(|condition| condition.r#type == "Ready" && condition.status == "True") {
            PodState::Ready
        } else {
            PodState::NotReady
        };
        if matches!(status.phase.as_str(), "Succeeded" | "Failed") {
            return None;
        }
        let mut containers = status.init_container_statuses.iter().chain(&status.container_statuses);
        let is_failing = matches!(state, PodState::NotReady) && containers.any(ContainerStatus::is_failing);
        Some(Self { node: spec.node_name, state, is_failing })
    }
}

#[derive(Serialize)]
pub struct Map<'a> {
    zones: Vec<ZoneEntry<'a>>,
    unscheduled: usize,
}

#[derive(Default, Serialize)]
struct ZoneEntry<'a> {
    /// Empty for the nodes without a zone.
    name: &'a str,
    /// `None` without a Zone object.
    state: Option<ZoneState>,
    since: Option<&'a Time>,
    masters: &'a [String],
    /// Why traffic avoids the zone, if it does.
    evacuation: Option<&'a str>,
    links: &'a [Link],
    nodes: Vec<NodeEntry<'a>>,
}

#[derive(Serialize)]
struct NodeEntry<'a> {
    name: &'a str,
    ready: bool,
    cordoned: bool,
    counts: Counts,
    #[serde(skip_serializing_if = "Option::is_none")]
    pods: Option<Vec<PodEntry<'a>>>,
}

#[derive(Default, Serialize)]
#[serde(rename_all = "camelCase")]
struct Counts {
    ready: usize,
    not_ready: usize,
    terminating: usize,
    /// These are among the pods that are not ready.
    failing: usize,
}

#[derive(Serialize)]
struct PodEntry<'a> {
    namespace: &'a str,
    name: &'a str,
    state: PodState,
    failing: bool,
}

impl<'a> Map<'a> {
    pub fn new(zones: &'a [Zone], nodes: &'a Summaries<NodeSummary>, pods: &'a Summaries<PodPlace>) -> Self {
        let has_names = pods.iter().count() <= NAMED_PODS_LIMIT;
        let mut on_node: HashMap<&str, (Counts, Vec<PodEntry<'a>>)> = HashMap::new();
        let not_ready: HashSet<&str> = nodes.iter().filter(|(_, node)| !node.is_ready).map(|(name, _)| name).collect();
        for (path, PodPlace { node, state, is_failing }) in pods.iter() {
            let (counts, named) = on_node.entry(node).or_default();
            // The pods of a lost machine keep their condition `Ready` for a while, but get no traffic.
            let state =
                if matches!(state, PodState::Ready) && not_ready.contains(node.as_str()) { PodState::NotReady } else { *state };
            match state {
                PodState::Ready => counts.ready += 1,
                PodState::NotReady => counts.not_ready += 1,
                PodState::Terminating => counts.terminating += 1,
            }
            counts.failing += usize::from(*is_failing);
            if has_names {
                named.extend(path.split_once('/').map(|(namespace, name)| PodEntry {
                    namespace,
                    name,
                    state,
                    failing: *is_failing,
                }));
            }
        }
        let mut by_name: BTreeMap<&str, ZoneEntry<'a>> = BTreeMap::new();
        for status in zones.iter().map(|zone| &zone.status) {
            let name = &status.label;
            let entry = ZoneEntry {
                name,
                state: Some(status.state),
                since: status.since.as_ref(),
                masters: &status.masters,
                evacuation: status.evacuation().map(|condition| condition.message.as_str()),
                links: &status.links,
                nodes: Vec::new(),
            };
            by_name.insert(name, entry);
        }
        for (name, node) in nodes.iter() {
            let (counts, named) = on_node.remove(name).unwrap_or_default();
            let zone = by_name.entry(&node.zone).or_insert_with(|| ZoneEntry { name: &node.zone, ..ZoneEntry::default() });
            zone.nodes.push(NodeEntry {
                name,
                ready: node.is_ready,
                cordoned: node.is_cordoned,
                counts,
                pods: has_names.then_some(named),
            });
        }
        Self { zones: by_name.into_values().collect(), unscheduled: on_node.get("").map_or(0, |(counts, _)| counts.not_ready) }
    }
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};
    use trireme_primitives::zones::ZONE_LABEL;

    use super::*;
    use crate::objects::summaries;

    fn map(pods: Vec<(String, Value)>) -> Value {
        let ready = json!({ "conditions": [{ "type": "Ready", "status": "True" }] });
        let nodes = vec![
            ("n1".to_owned(), json!({ "metadata": { "labels": { ZONE_LABEL: "a" } }, "status": ready })),
            ("n2".to_owned(), json!({ "metadata": {}, "spec": { "unschedulable": true } })),
        ];
        let zones = [serde_json::from_value(json!({ "status": { "label": "a", "state": "Lost", "masters": ["m1"] } })).unwrap()];
        json!(Map::new(&zones, &summaries(nodes, NodeSummary::of), &summaries(pods, PodPlace::of)))
    }

    #[test]
    fn each_unfinished_pod_is_on_its_node_and_each_node_in_its_zone() {
        let on_n1 = json!({ "nodeName": "n1" });
        let ready = json!({ "conditions": [{ "type": "Ready", "status": "True" }] });
        let pods = [
            ("x/done", json!({ "spec": on_n1, "status": { "phase": "Succeeded" } })),
            ("x/ends", json!({ "metadata": { "deletionTimestamp": "2026-01-01T00:00:00Z" }, "spec": on_n1, "status": ready })),
            ("x/runs", json!({ "spec": on_n1, "status": ready })),
            ("x/waits", json!({ "spec": {} })),
        ];
        let counts = |count| json!({ "ready": count, "notReady": 0, "terminating": count, "failing": 0 });
        let named = json!([
            { "namespace": "x", "name": "ends", "state": "terminating", "failing": false },
            { "namespace": "x", "name": "runs", "state": "ready", "failing": false },
        ]);
        let n1 = json!({ "name": "n1", "ready": true, "cordoned": false, "counts": counts(1), "pods": named });
        let n2 = json!({ "name": "n2", "ready": false, "cordoned": true, "counts": counts(0), "pods": [] });
        let zones = json!([
            { "name": "", "state": null, "since": null, "masters": [], "evacuation": null, "links": [], "nodes": [n2] },
            { "name": "a", "state": "Lost", "since": null, "masters": ["m1"], "evacuation": null, "links": [], "nodes": [n1] },
        ]);
        assert_eq!(map(pods.map(|(path, pod)| (path.to_owned(), pod)).to_vec()), json!({ "zones": zones, "unscheduled": 1 }));
    }

    #[test]
    fn a_pod_is_failing_if_a_container_crashes_or_cannot_start() {
        let cases = [
            ("containerStatuses", json!({ "waiting": { "reason": "CrashLoopBackOff" } }), true),
            ("containerStatuses", json!({ "waiting": { "reason": "ContainerCreating" } }), false),
            ("containerStatuses", json!({ "running": {} }), false),
            ("initContainerStatuses", json!({ "terminated": { "exitCode": 1 } }), true),
            ("initContainerStatuses", json!({ "terminated": { "exitCode": 0 } }), false),
        ];
        for (field, state, is_failing) in cases {
            let pod = json!({ "spec": { "nodeName": "n1" }, "status": { field: [{ "state": state }] } });
            let map = map(vec![("x/web".to_owned(), pod)]);
            let node = &map["zones"][1]["nodes"][0];
            assert_eq!(node["pods"][0]["failing"], is_failing, "{state}");
            assert_eq!(node["counts"]["failing"], usize::from(is_failing), "{state}");
        }
    }

    #[test]
    fn a_large_cluster_has_only_counts() {
        let pods = (0..=NAMED_PODS_LIMIT).map(|number| (format!("x/{number:04}"), json!({ "spec": { "nodeName": "n1" } })));
        let map = map(pods.collect());
        let node = &map["zones"][1]["nodes"][0];
        assert_eq!((&node["counts"]["notReady"], node.get("pods")), (&json!(NAMED_PODS_LIMIT + 1), None));
    }
}
