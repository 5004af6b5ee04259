//! Which pods to delete first when there are too many: Kubernetes' `ActivePodsWithRanks`, but the pods that stay are spread
//! evenly over zones and nodes.

use std::{cmp::Reverse, collections::HashMap, hash::Hash, sync::Arc};

use jiff::Timestamp;
use trireme_placement::pod_summary::PodSummary;

use crate::{
    common::pod_status,
    node_lifecycle::{ZoneKey, node_of},
};

/// Pods with a lower cost are deleted first. A 32-bit integer; 0 if it is absent or malformed.
pub const DELETION_COST: &str = "controller.kubernetes.io/pod-deletion-cost";

/// Where the pods of a workload are. For a Deployment, those are the active pods of all its ReplicaSets.
#[derive(Debug, Default)]
pub struct Spread {
    pods_on_node: HashMap<String, usize>,
    /// Nodes without a zone count as one zone.
    zone_of_node: HashMap<String, ZoneKey>,
}

impl Spread {
    pub fn of<'a>(pods: impl IntoIterator<Item = &'a Arc<PodSummary>>, zone_of: impl Fn(&str) -> Option<ZoneKey>) -> Spread {
        let mut pods_on_node: HashMap<String, usize> = HashMap::new();
        for node in pods.into_iter().filter_map(|pod| node_of(pod)) {
            *pods_on_node.entry(node.to_owned()).or_default() += 1;
        }
        let zone_of_node = pods_on_node.keys().map(|node| (node.clone(), zone_of(node).unwrap_or_default())).collect();
        Spread { pods_on_node, zone_of_node }
    }

    /// Sorts pods so that each is from the place that is fullest after those before it are gone. `place_of` maps a node to its
    /// place. A pod's worth still comes first, and pods that tie keep their order.
    fn take_from_fullest<Place: Eq + Hash>(&self, pods: &mut [Arc<PodSummary>], place_of: impl Fn(&str) -> Option<Place>) {
        let mut pods_in_place: HashMap<Place, usize> = HashMap::new();
        for (node, count) in &self.pods_on_node {
            if let Some(place) = place_of(node) {
                *pods_in_place.entry(place).or_default() += count;
            }
        }
        let mut ranked = Vec::with_capacity(pods.len());
        for pod in &*pods {
            let left = node_of(pod).and_then(&place_of).and_then(|place| pods_in_place.get_mut(&place));
            let fullness = left.map_or(0, |left| std::mem::replace(left, left.saturating_sub(1)));
            ranked.push(((worth(pod), Reverse(fullness)), pod.clone()));
        }
        ranked.sort_by_key(|(rank, _)| *rank);
        for (slot, (_, pod)) in pods.iter_mut().zip(ranked) {
            *slot = pod;
        }
    }
}

/// Sorts pods so that the first ones are deleted first. These come first, in this order of importance: pods without a node;
/// Pending, then Unknown, then Running; not ready; lower deletion cost; in the fullest zone; on the fullest node; ready for less
/// time; more restarts; younger. Times are compared by their order of magnitude, as in Kubernetes, so that the deleted pods are
/// not always the newest. The UID decides the rest.
///
/// Kubernetes knows no zones here, and counts the pods of a node only once, so it can empty a zone or a node. It also compares
/// the UIDs of ready pods of the same magnitude before their restarts. That order is not transitive, so here restarts and age
/// come first.
pub fn rank_for_deletion(pods: &mut [Arc<PodSummary>], spread: &Spread, now: Timestamp) {
    pods.sort_by_cached_key(|pod| {
        let ready_condition = if pod_status::is_ready(pod) { pod_status::ready_condition(pod) } else { None };
        let ready_since = ready_condition.and_then(|condition| condition.last_transition_time.as_ref());
        let created = pod.metadata.creation_timestamp.as_ref();
        (
            worth(pod),
            magnitude(ready_since.map(|time| time.0), now),
            Reverse(restarts(pod)),
            magnitude(created.map(|time| time.0), now),
            pod.metadata.uid.clone(),
        )
    });
    // The last sort weighs most.
    spread.take_from_fullest(pods, |node| Some(node.to_owned()));
    spread.take_from_fullest(pods, |node| spread.zone_of_node.get(node));
}

/// What counts before a pod's place. The pod of the lowest worth goes first.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Worth {
    has_node: bool,
    phase: u8,
    is_ready: bool,
    deletion_cost: i32,
}

fn worth(pod: &PodSummary) -> Worth {
    let phase = match pod_status::phase(pod) {
        "Running" => 2,
        "Unknown" => 1,
        _ => 0,
    };
    Worth { has_node: node_of(pod).is_some(), phase, is_ready: pod_status::is_ready(pod), deletion_cost: deletion_cost(pod) }
}

fn deletion_cost(pod: &PodSummary) -> i32 {
    let cost = pod.metadata.annotations.as_ref().and_then(|annotations| annotations.get(DELETION_COST));
    cost.and_then(|cost| cost.parse().ok()).unwrap_or(0)
}

fn restarts(pod: &PodSummary) -> i32 {
    let statuses = pod.status.iter().flat_map(|status| status.container_statuses.iter().flatten());
    statuses.map(|status| status.restart_count).max().unwrap_or(0)
}

/// The order of magnitude (base 2, of nanoseconds) of the time since `from`. A missing time sorts first.
fn magnitude(from: Option<Timestamp>, now: Timestamp) -> i32 {
    let Some(from) = from else { return -2 };
    let nanoseconds = now.duration_since(from).as_nanos();
    u128::try_from(nanoseconds)
        .ok()
        .and_then(u128::checked_ilog2)
        .map_or(-1, |magnitude| i32::try_from(magnitude).unwrap_or(i32::MAX))
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use serde_json::{Value, json};
    use trireme_controlloop::meta;

    use super::*;

    /// A running, ready, day-old pod on `n1`, changed by a merge patch.
    fn pod(name: &str, change: Value) -> Arc<PodSummary> {
        let mut value = json!({
            "metadata": {"name": name, "uid": name, "creationTimestamp": "2026-01-01T00:00:00Z"},
            "spec": {"nodeName": "n1", "containers": []},
            "status": {"phase": "Running", "conditions": [ready("2026-01-01T00:00:10Z")], "containerStatuses": [restarted(0)]},
        });
        merge(&mut value, change);
        Arc::new(serde_json::from_value(value).unwrap())
    }

    fn ready(since: &str) -> Value {
        json!({"type": "Ready", "status": "True", "lastTransitionTime": since})
    }

    fn restarted(count: i32) -> Value {
        json!({"name": "c", "image": "i", "imageID": "", "ready": true, "restartCount": count})
    }

    fn merge(target: &mut Value, change: Value) {
        match (target, change) {
            (Value::Object(target), Value::Object(change)) => {
                for (key, value) in change {
                    merge(target.entry(key).or_insert(Value::Null), value);
                }
            }
            (target, change) => *target = change,
        }
    }

    #[test]
    fn each_rule_decides_when_all_before_it_are_equal() {
        let now: Timestamp = "2026-01-02T00:00:00Z".parse().unwrap();
        let cost = |cost: &str| json!({"metadata": {"annotations": {DELETION_COST: cost}}});
        // Each row: the first pod goes before the second.
        let rows = [
            ("unassigned", json!({"spec": {"nodeName": null}}), json!({"status": {"phase": "Pending"}})),
            ("pending", json!({"status": {"phase": "Pending"}}), json!({"status": {"phase": "Unknown"}})),
            ("unknown", json!({"status": {"phase": "Unknown"}}), json!({"status": {"conditions": []}})),
            ("not ready", json!({"status": {"conditions": []}}), cost("-5")),
            ("cheap", cost("-5"), json!({"spec": {"nodeName": "crowded"}})),
            ("malformed cost is zero", cost("-1"), cost("x")),
            (
                "crowded",
                json!({"spec": {"nodeName": "crowded"}}),
                json!({"status": {"conditions": [ready("2026-01-01T23:59:00Z")]}}),
            ),
            (
                "ready lately",
                json!({"status": {"conditions": [ready("2026-01-01T23:59:00Z")]}}),
                json!({"status": {"containerStatuses": [restarted(3)]}}),
            ),
            (
                "restarted",
                json!({"status": {"containerStatuses": [restarted(3)]}}),
                json!({"metadata": {"creationTimestamp": "2026-01-01T23:00:00Z"}}),
            ),
            ("young", json!({"metadata": {"creationTimestamp": "2026-01-01T23:00:00Z"}}), json!({})),
        ];
        let spread = Spread::of(&on_nodes(&["crowded", "crowded", "crowded", "crowded", "n1"]), |_| None);
        for (rule, first, second) in rows {
            // The names sort against the expected order, so that the UID cannot decide.
            let mut pods = vec![pod("a", second), pod("b", first)];
            rank_for_deletion(&mut pods, &spread, now);
            assert_eq!(meta::name(&pods[0].metadata), "b", "{rule}");
        }
    }

    fn on_nodes(nodes: &[&str]) -> Vec<Arc<PodSummary>> {
        nodes.iter().enumerate().map(|(index, node)| pod(&format!("p{index:03}"), json!({"spec": {"nodeName": node}}))).collect()
    }

    /// The nodes of the own pods that stay. The first letter of a node is its zone.
    fn staying(own: &[&str], of_siblings: &[&str], deleted: usize) -> Vec<String> {
        let mut pods = on_nodes(own);
        let spread = Spread::of(pods.iter().chain(&on_nodes(of_siblings)), |node| Some((String::new(), node[..1].to_owned())));
        rank_for_deletion(&mut pods, &spread, "2026-01-02T00:00:00Z".parse().unwrap());
        let mut nodes: Vec<String> = pods[deleted..].iter().map(|pod| node_of(pod).unwrap().to_owned()).collect();
        nodes.sort();
        nodes
    }

    #[test]
    fn the_pods_that_stay_are_spread() {
        let cases = [
            ("no zone is emptied", "a1 a1 a1 b1 b1 c1", "", 3, "a1 b1 c1"),
            ("no node is emptied", "a1 a1 a1 a2 a2", "", 3, "a1 a2"),
            ("the zone counts before the node", "a1 a2 a3 b1 b1", "", 1, "a2 a3 b1 b1"),
            ("an old pod goes where a new one runs", "a1 b1 c1", "b2", 1, "a1 c1"),
        ];
        for (rule, own, of_siblings, deleted, expected) in cases {
            let nodes = |text: &'static str| text.split_whitespace().collect::<Vec<_>>();
            assert_eq!(staying(&nodes(own), &nodes(of_siblings), deleted), nodes(expected), "{rule}");
        }
    }

    proptest! {
        #[test]
        fn a_zone_that_loses_a_pod_keeps_at_most_one_less_than_any_other(
            nodes in prop::collection::vec("[abc][123]", 1..40),
            deleted in any::<prop::sample::Index>(),
        ) {
            let before: Vec<&str> = nodes.iter().map(String::as_str).collect();
            let after = staying(&before, &[], deleted.index(nodes.len()));
            let count = |nodes: &[String], zone: char| nodes.iter().filter(|node| node.starts_with(zone)).count();
            let fullest = "abc".chars().map(|zone| count(&after, zone)).max().unwrap();
            for zone in "abc".chars().filter(|zone| count(&after, *zone) < count(&nodes, *zone)) {
                prop_assert!(count(&after, zone) + 1 >= fullest, "{:?} became {:?}", nodes, after);
            }
        }
    }
}
