//! Checks that each pod is bound once, that no node gets more pods than its capacity, that no ReplicaSet has too many pods, and
//! that a rollout respects `maxUnavailable`.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::Value;
use trireme_primitives::zones::LOST_CONDITION;

use super::{
    finding::Finding,
    object_changes::{Change, changes, condition, is_ready},
};
use crate::{
    cluster::PODS_PER_NODE,
    history::Record,
    workloads::pods::{MAX_UNAVAILABLE, REPLICAS, ROLLED},
};

const CHECKER: &str = "pods";

/// What is known about an existing pod.
#[derive(Clone, Debug, Default)]
struct Pod {
    node: Option<String>,
    replica_set: Option<String>,
    is_rolled: bool,
    /// It was ready once. If a fault makes it unready afterwards, that is not the rollout's fault.
    was_ready: bool,
    /// It was ready and then not ready for a while. A rollout deletes such pods first, and may do so even if they have recovered.
    was_unready: bool,
    is_ready: bool,
    is_stopping: bool,
    /// It succeeded or failed, so it does not count towards the capacity of its node.
    has_finished: bool,
    /// It moves to a zone that has returned, or it was started for a move that failed. A ReplicaSet may have one such pod more.
    is_surplus: bool,
    /// Its machine was lost at some time, so it may exist beside its replacement.
    was_lost: bool,
}

impl Pod {
    fn of(object: &Value, before: Option<&Self>) -> Self {
        let owners = object["metadata"]["ownerReferences"].as_array().into_iter().flatten();
        let is_ready = is_ready(object);
        let has_finished = ["Succeeded", "Failed"].contains(&object["status"]["phase"].as_str().unwrap_or_default());
        let annotations = &object["metadata"]["annotations"];
        let is_discarded = annotations["controller.kubernetes.io/pod-deletion-cost"] == i32::MIN.to_string().as_str();
        Self {
            node: object["spec"]["nodeName"].as_str().filter(|node| !node.is_empty()).map(str::to_owned),
            replica_set: owners.into_iter().find_map(|owner| owner["uid"].as_str()).map(str::to_owned),
            is_rolled: object["metadata"]["labels"]["app"] == ROLLED,
            was_ready: is_ready || before.is_some_and(|before| before.was_ready),
            was_unready: before.is_some_and(|before| before.was_unready || before.was_ready && !is_ready),
            is_ready,
            is_stopping: !object["metadata"]["deletionTimestamp"].is_null() || has_finished,
            has_finished,
            is_surplus: is_discarded || annotations["trireme.io/moving"].is_string(),
            was_lost: !condition(object, LOST_CONDITION).is_null(),
        }
    }

    fn is_serving(&self) -> bool {
        self.is_rolled && self.was_ready && !self.is_stopping
    }
}

/// Replays all changes of pods in the order of their revisions. Reports a pod that is bound twice, a node above its capacity, a
/// ReplicaSet with more pods than it ever wanted, and a rollout that leaves too few pods serving.
pub fn findings(records: &[Record]) -> Vec<Finding> {
    let mut pods: BTreeMap<String, Pod> = BTreeMap::new();
    let wanted = most_replicas(records);
    let mut findings = Vec::new();
    // Each node or ReplicaSet with too many pods is reported once.
    let mut reported = BTreeSet::new();
    for change in changes(records, "core/pods") {
        let mut report = |what: String| {
            let what = format!("{what}, at revision {}", change.revision());
            findings.push(Finding { evidence: vec![Record::Change(change.event.clone())], ..Finding::new(CHECKER, what) });
        };
        let before = pods.get(change.name).cloned();
        let now = change.object.as_ref().map(|object| Pod::of(object, before.as_ref()));
        match &now {
            Some(now) => pods.insert(change.name.to_owned(), now.clone()),
            None => pods.remove(change.name),
        };
        if let (Some(Pod { node: Some(before), .. }), Some(now)) = (&before, &now)
            && now.node.as_ref() != Some(before)
        {
            report(format!("{} was bound to {before} and then to {:?}", change.name, now.node));
        }
        let Some(now) = now else { continue };
        if let Some(node) = &now.node {
            let count = pods.values().filter(|pod| pod.node.as_ref() == Some(node) && !pod.has_finished).count();
            if count > PODS_PER_NODE && reported.insert(node.clone()) {
                report(format!("{node} has {count} pods and a capacity of {PODS_PER_NODE}"));
            }
        }
        if let Some(owner) = &now.replica_set
            && let Some(wanted) = wanted.get(owner)
        {
            let active = || pods.values().filter(|pod| pod.replica_set.as_ref() == Some(owner) && !pod.is_stopping);
            let count = active().filter(|pod| !pod.was_lost).count();
            if count > wanted + usize::from(active().any(|pod| pod.is_surplus)) && reported.insert(owner.clone()) {
                report(format!("the ReplicaSet of {} has {count} pods and never wanted more than {wanted}", change.name));
            }
        }
        if before.is_some_and(|before| before.is_serving() && !before.was_unready && !before.was_lost) && !now.is_serving() {
            let serving = pods.values().filter(|pod| pod.is_serving()).count();
            if serving + MAX_UNAVAILABLE < REPLICAS && !went_in_place_of_recovered_pod(&now, &mut pods) {
                report(format!(
                    "{} was stopped and left {serving} of {REPLICAS} replicas, with maxUnavailable {MAX_UNAVAILABLE}",
                    change.name
                ));
            }
        }
    }
    findings
}

/// A rollout removes a pod that is not ready by shrinking its ReplicaSet. If that pod recovers just then, the ReplicaSet may
/// delete any of its ready pods, as in Kubernetes. Each recovery explains only one deletion.
fn went_in_place_of_recovered_pod(stopped: &Pod, pods: &mut BTreeMap<String, Pod>) -> bool {
    let has_recovered =
        |pod: &&mut Pod| pod.replica_set == stopped.replica_set && pod.was_unready && pod.is_ready && pod.is_serving();
    let Some(recovered) = pods.values_mut().find(has_recovered) else { return false };
    recovered.was_unready = false;
    true
}

/// The most replicas that each ReplicaSet ever asked for, by its UID.
fn most_replicas(records: &[Record]) -> BTreeMap<String, usize> {
    let mut most = BTreeMap::new();
    for Change { object, .. } in changes(records, "apps/replicasets") {
        let Some(object) = object else { continue };
        let Some(uid) = object["metadata"]["uid"].as_str() else { continue };
        let replicas = object["spec"]["replicas"].as_u64().and_then(|replicas| usize::try_from(replicas).ok()).unwrap_or(1);
        let known = most.entry(uid.to_owned()).or_insert(replicas);
        *known = replicas.max(*known);
    }
    most
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::checkers::object_changes::samples::{change, round};

    fn pod(node: &str, is_ready: bool, is_stopping: bool) -> Value {
        let ready = if is_ready { "True" } else { "False" };
        let ending = is_stopping.then_some("2026-01-01T00:00:00Z");
        json!({
            "metadata": { "labels": { "app": ROLLED }, "deletionTimestamp": ending, "ownerReferences": [{ "uid": "set" }] },
            "spec": { "nodeName": node },
            "status": { "conditions": [{ "type": "Ready", "status": ready }] },
        })
    }

    /// Creates pods one after another, then changes the first one to `last`.
    fn check(count: usize, wanted: usize, last: Option<Value>) -> Vec<String> {
        let set = json!({ "metadata": { "uid": "set" }, "spec": { "replicas": wanted } });
        let mut records = vec![round(), change("apps/replicasets", "set", 4, Some(set), None)];
        let made = (0..count).map(|number| {
            let node = format!("node-{}", number / PODS_PER_NODE);
            change("core/pods", &format!("pod-{number}"), 10 + number as u64, Some(pod(&node, true, false)), None)
        });
        records.extend(made);
        records.extend(last.map(|last| change("core/pods", "pod-0", 90, Some(last), Some(pod("node-0", true, false)))));
        findings(&records).into_iter().map(|finding| finding.what).collect()
    }

    #[test]
    fn a_rollout_may_stop_a_pod_that_was_not_ready_before() {
        let states =
            [pod("node-0", true, false), pod("node-0", false, false), pod("node-0", true, false), pod("node-0", true, true)];
        let changes = states.into_iter().enumerate();
        let changes = changes.map(|(at, state)| change("core/pods", "pod", 10 + at as u64, Some(state), None));
        let records: Vec<Record> = std::iter::once(round()).chain(changes).collect();
        assert_eq!(findings(&records).len(), 0);
    }

    #[test]
    fn a_pod_that_recovers_explains_the_stop_of_one_other_pod() {
        let count = |states: &[(&str, bool, bool)]| {
            let ready = ["a", "b", "c"].map(|name| (name, true, false));
            let changes = ready.iter().chain(states).zip(10..).map(|((name, is_ready, is_stopping), revision)| {
                change("core/pods", name, revision, Some(pod("node-0", *is_ready, *is_stopping)), None)
            });
            findings(&std::iter::once(round()).chain(changes).collect::<Vec<_>>()).len()
        };
        assert_eq!(count(&[("a", false, false), ("a", true, false), ("b", true, true)]), 0);
        assert_eq!(count(&[("a", false, false), ("a", true, false), ("b", true, true), ("c", true, true)]), 1);
        assert_eq!(count(&[("a", false, false), ("b", true, true)]), 1);
    }

    #[test]
    fn each_broken_promise_is_found() {
        assert_eq!(check(REPLICAS, REPLICAS, Some(pod("node-0", false, true))), [""; 0]);
        let found = check(REPLICAS - 1, REPLICAS, Some(pod("node-0", false, true)));
        assert_eq!(found, ["pod-0 was stopped and left 4 of 6 replicas, with maxUnavailable 1, at revision 90"]);
        assert_eq!(
            check(1, 6, Some(pod("node-1", true, false))),
            ["pod-0 was bound to node-0 and then to Some(\"node-1\"), at revision 90"]
        );
        let found = check(3, 2, None);
        assert_eq!(found, ["the ReplicaSet of pod-2 has 3 pods and never wanted more than 2, at revision 12"]);
        let mut moving = pod("node-0", true, false);
        moving["metadata"]["annotations"] = json!({ "trireme.io/moving": "replacing/uid" });
        let set = json!({ "metadata": { "uid": "set" }, "spec": { "replicas": 1 } });
        let mut records = vec![round(), change("apps/replicasets", "set", 4, Some(set), None)];
        for (number, expected) in [(0, 0), (1, 0), (2, 1)] {
            records.push(change("core/pods", &format!("pod-{number}"), 10 + number, Some(moving.clone()), None));
            assert_eq!(findings(&records).len(), expected, "one pod may move at a time");
        }
        let crowded = check(PODS_PER_NODE, 20, Some(pod("node-0", true, false)));
        assert_eq!(crowded, [""; 0]);
    }
}
