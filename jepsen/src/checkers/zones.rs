//! Checks that no pod of a StatefulSet runs twice, that evictions keep the disruption budget and the budget for zones, and that
//! pods are replaced or moved only after a fault.

use std::collections::{BTreeMap, BTreeSet};

use jiff::Timestamp;
use serde_json::Value;
use trireme_primitives::zones::{BUDGET_LEASE, BUDGET_LEASE_SECONDS, BUDGET_NAMESPACE, LOST_CONDITION};

use super::{
    finding::Finding,
    object_changes::{Change, changes, changes_below, condition, disruption, is_ready},
};
use crate::{
    cluster::zone_of_node,
    fault::Fault,
    history::Record,
    workloads::zones::{GUARDED, MIN_AVAILABLE, NAMED},
};

const CHECKER: &str = "zones";

/// What must not have happened to a pod. The text follows the pod's name in a finding.
#[derive(Debug, thiserror::Error)]
enum PodViolation {
    #[error("was replaced although {node} was not lost")]
    ReplacedWithoutLoss { node: String },
    #[error("was replaced although it must not run twice")]
    UniquePodReplaced,
    #[error("was moved although all nodes were ready")]
    MovedWithoutFault,
    #[error("was removed while it may still run on {node}")]
    RemovedWhileRunning { node: String },
    #[error("was evicted and left {remaining} pods, with minAvailable {MIN_AVAILABLE}")]
    DisruptionBudgetExceeded { remaining: usize },
    #[error("was evicted from {zone} while {disrupted_zone} was disrupted")]
    ZoneBudgetExceeded { zone: String, disrupted_zone: String },
}

/// What has happened in the round up to some revision.
#[derive(Default)]
struct Past {
    /// The nodes whose network a fault has cut at any time of the round.
    cut_nodes: BTreeSet<String>,
    /// Two partial partitions at once can cut off the zone on their far side, which is not among their victims.
    may_have_cut_any_node: bool,
    /// The nodes that were not ready. A round begins with ready ones.
    unready_nodes: BTreeSet<String>,
    /// The Deployment's pods that were ready once and are not stopping. A budget learns of an unready pod only a moment later.
    serving: BTreeSet<String>,
    /// The spec of the Lease that names the disrupted zone.
    zone_budget: Value,
}

pub fn findings(records: &[Record]) -> Vec<Finding> {
    let cuts = records.iter().filter_map(Record::as_fault).filter(|period| period.fault.cuts_nodes());
    let mut partial: Vec<_> = cuts.clone().filter(|period| period.fault == Fault::PartialZonePartition).collect();
    partial.sort_by_key(|period| period.began_us);
    let mut past = Past {
        cut_nodes: cuts.flat_map(|period| period.victims.clone()).collect(),
        may_have_cut_any_node: partial.windows(2).any(|pair| pair[1].began_us < pair[0].ended_us),
        ..Past::default()
    };
    let nodes = changes_below(records, "/registry/core/nodes/");
    let leases = changes_below(records, &format!("/registry/coordination.k8s.io/leases/{BUDGET_NAMESPACE}/"));
    let mut nodes = nodes.iter().peekable();
    let mut leases = leases.iter().filter(|change| change.name == BUDGET_LEASE).peekable();
    // Each pod is reported once.
    let mut found: BTreeMap<&str, Finding> = BTreeMap::new();
    for change in changes(records, "core/pods") {
        while let Some(node) = nodes.next_if(|node| node.revision() <= change.revision()) {
            if !node.object.as_ref().is_some_and(is_ready) {
                past.unready_nodes.insert(node.name.to_owned());
            }
        }
        // Not what an eviction writes into the Lease itself.
        while let Some(lease) = leases.next_if(|lease| lease.revision() < change.revision()) {
            past.zone_budget = lease.object.as_ref().map_or(Value::Null, |lease| lease["spec"].clone());
        }
        if let Err(violation) = past.check(&change) {
            let what = format!("{} {violation}, at revision {}", change.name, change.revision());
            let evidence = vec![Record::Change(change.event.clone())];
            found.entry(change.name).or_insert(Finding { evidence, ..Finding::new(CHECKER, what) });
        }
    }
    found.into_values().collect()
}

fn is_stopping(pod: &Value) -> bool {
    !pod["metadata"]["deletionTimestamp"].is_null()
}

fn is_replaced(pod: &Value) -> bool {
    condition(pod, LOST_CONDITION)["status"] == "True" || ["ZoneLost", "MachineLost"].contains(&disruption(pod))
}

fn parse_timestamp(text: &Value) -> Option<Timestamp> {
    text.as_str()?.parse().ok()
}

fn node_of(pod: &Value) -> &str {
    pod["spec"]["nodeName"].as_str().unwrap_or_default()
}

impl Past {
    /// Checks one change of a pod, and keeps `serving` up to date. Changes must be passed in the order of their revisions.
    fn check(&mut self, change: &Change<'_>) -> Result<(), PodViolation> {
        let before = change.previous().unwrap_or_default();
        let pod = change.object.as_ref().unwrap_or(&before);
        let app = &pod["metadata"]["labels"]["app"];
        if app == NAMED {
            check_named(pod, change.object.is_none())
        } else if app == GUARDED {
            if change.object.is_none() || is_stopping(pod) {
                self.serving.remove(change.name);
            } else if is_ready(pod) {
                self.serving.insert(change.name.to_owned());
            }
            self.check_cause(pod)?;
            let is_evicted = is_stopping(pod) && !is_stopping(&before) && disruption(pod) == "EvictionByEvictionAPI";
            if is_evicted && is_ready(&before) { self.check_budgets(pod) } else { Ok(()) }
        } else {
            Ok(())
        }
    }

    fn check_cause(&self, pod: &Value) -> Result<(), PodViolation> {
        let node = node_of(pod);
        let was_cut = self.may_have_cut_any_node || self.cut_nodes.contains(node);
        if is_replaced(pod) && !(was_cut && self.unready_nodes.contains(node)) {
            return Err(PodViolation::ReplacedWithoutLoss { node: node.to_owned() });
        }
        let is_moving = pod["metadata"]["annotations"]["trireme.io/moving"].is_string();
        let is_deleted = is_stopping(pod) && disruption(pod) != "EvictionByEvictionAPI";
        if (is_moving || is_deleted) && self.unready_nodes.is_empty() {
            return Err(PodViolation::MovedWithoutFault);
        }
        Ok(())
    }

    fn check_budgets(&self, evicted: &Value) -> Result<(), PodViolation> {
        if self.serving.len() < MIN_AVAILABLE {
            return Err(PodViolation::DisruptionBudgetExceeded { remaining: self.serving.len() });
        }
        // This time comes from the clock of the master that allowed the eviction, and is truncated to seconds.
        let evicted_at = parse_timestamp(&condition(evicted, "DisruptionTarget")["lastTransitionTime"]);
        let renewed_at = parse_timestamp(&self.zone_budget["renewTime"]);
        let (Some(evicted_at), Some(renewed_at)) = (evicted_at, renewed_at) else { return Ok(()) };
        let is_held = evicted_at.duration_since(renewed_at).as_secs() + 1 < i64::from(BUDGET_LEASE_SECONDS);
        let zone = zone_of_node(node_of(evicted)).unwrap_or_default();
        match self.zone_budget["holderIdentity"].as_str() {
            Some(holder) if is_held && holder != zone => {
                Err(PodViolation::ZoneBudgetExceeded { zone: zone.to_string(), disrupted_zone: holder.to_owned() })
            }
            _ => Ok(()),
        }
    }
}

/// The StatefulSet starts a pod again as soon as its object is gone. So its node must have said before that it has ended.
fn check_named(pod: &Value, is_removed: bool) -> Result<(), PodViolation> {
    let has_ended = ["Succeeded", "Failed"].contains(&pod["status"]["phase"].as_str().unwrap_or_default());
    if is_removed && !has_ended && !node_of(pod).is_empty() {
        return Err(PodViolation::RemovedWhileRunning { node: node_of(pod).to_owned() });
    }
    if is_replaced(pod) { Err(PodViolation::UniquePodReplaced) } else { Ok(()) }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::{
        checkers::object_changes::samples::{change, change_of_key, round},
        history::FaultPeriod,
    };

    /// A ready pod in `zone-a`. With a reason, it has been stopping since second 20.
    fn pod(app: &str, reason: Option<&str>) -> Value {
        let at = reason.map(|_| "1970-01-01T00:00:20Z");
        let disrupted = json!({ "type": "DisruptionTarget", "status": "True", "reason": reason, "lastTransitionTime": at });
        json!({
            "metadata": { "labels": { "app": app }, "deletionTimestamp": at },
            "spec": { "nodeName": "node-4" },
            "status": { "phase": "Running", "conditions": [{ "type": "Ready", "status": "True" }, disrupted] },
        })
    }

    /// Creates pods, lets `between` happen, and then changes the first pod from `before` to `last`.
    fn check(count: u64, between: &[Record], before: &Value, last: Option<Value>) -> String {
        let mut records = vec![round()];
        let created = |number| change("core/pods", &format!("pod-{number}"), 10 + number, Some(before.clone()), None);
        records.extend((0..count).map(created));
        records.extend_from_slice(between);
        records.push(change("core/pods", "pod-0", 90, last, Some(before.clone())));
        let found: Vec<String> = findings(&records).into_iter().map(|finding| finding.what).collect();
        found.join("; ").replace("pod-0 ", "").replace(", at revision 90", "")
    }

    fn lost(fault: Fault) -> [Record; 2] {
        let period = FaultPeriod { fault, victims: vec!["node-4".to_owned()], began_us: 0, ended_us: 1, failure: None };
        [change_of_key("/registry/core/nodes/node-4", 50, Some(json!({})), None), Record::Fault(period)]
    }

    #[test]
    fn a_named_pod_goes_only_when_its_node_has_ended_it() {
        let mut stopping = pod(NAMED, Some(""));
        assert_eq!(check(1, &[], &stopping, None), "was removed while it may still run on node-4");
        stopping["status"]["phase"] = json!("Succeeded");
        assert_eq!(check(1, &[], &stopping, None), "");
        let replaced = check(1, &lost(Fault::ZonePartition), &pod(NAMED, None), Some(pod(NAMED, Some("ZoneLost"))));
        assert_eq!(replaced, "was replaced although it must not run twice");
    }

    #[test]
    fn evictions_keep_both_budgets() {
        let evict = |count, holder: &str, second: u32| {
            let lease =
                json!({ "spec": { "holderIdentity": holder, "renewTime": format!("1970-01-01T00:00:{second}.000000Z") } });
            let key = format!("/registry/coordination.k8s.io/leases/{BUDGET_NAMESPACE}/{BUDGET_LEASE}");
            let evicted = pod(GUARDED, Some("EvictionByEvictionAPI"));
            check(count, &[change_of_key(&key, 50, Some(lease), None)], &pod(GUARDED, None), Some(evicted))
        };
        assert_eq!([evict(6, "zone-a", 19), evict(6, "zone-b", 10)], ["", ""]);
        assert_eq!(evict(5, "zone-a", 19), "was evicted and left 4 pods, with minAvailable 5");
        assert_eq!(evict(6, "zone-b", 12), "was evicted from zone-a while zone-b was disrupted");
    }

    #[test]
    fn partial_partitions_explain_the_loss_of_another_zone_only_if_they_overlap() {
        let replace = |second_began_us| {
            let cut = |began_us| {
                let victims = vec!["node-1".to_owned()];
                Record::Fault(FaultPeriod {
                    fault: Fault::PartialZonePartition,
                    victims,
                    began_us,
                    ended_us: began_us + 10,
                    failure: None,
                })
            };
            let [unready, _] = lost(Fault::Pause);
            check(6, &[unready, cut(0), cut(second_began_us)], &pod(GUARDED, None), Some(pod(GUARDED, Some("ZoneLost"))))
        };
        assert_eq!([replace(9), replace(10)], ["", "was replaced although node-4 was not lost"]);
    }

    #[test]
    fn pods_are_replaced_and_moved_only_after_a_fault() {
        let ready = pod(GUARDED, None);
        let replace = |between: &[Record]| check(6, between, &ready, Some(pod(GUARDED, Some("ZoneLost"))));
        assert_eq!(replace(&lost(Fault::ZonePartition)), "");
        assert_eq!([replace(&[]), replace(&lost(Fault::Pause))], ["was replaced although node-4 was not lost"; 2]);
        let mut moving = ready.clone();
        moving["metadata"]["annotations"] = json!({ "trireme.io/moving": "replacing/uid" });
        assert_eq!(check(6, &lost(Fault::Pause), &ready, Some(moving.clone())), "");
        for last in [moving, pod(GUARDED, Some(""))] {
            assert_eq!(check(6, &[], &ready, Some(last)), "was moved although all nodes were ready");
        }
    }
}
