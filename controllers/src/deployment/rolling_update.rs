//! Computes the steps of a rolling update. There are never more pods than desired plus `maxSurge`, and never fewer available pods
//! than desired minus `maxUnavailable`.

use std::sync::Arc;

use jiff::Timestamp;
use k8s_openapi::api::apps::v1::Deployment;
use trireme_controlloop::meta::{controller_of, uid};
use trireme_placement::pod_summary::PodSummary;

use super::{
    replica_sets::{PlannedReplicaSet, ReplicaSets, by_age, sum},
    strategy::{desired, max_surge, max_unavailable},
};
use crate::common::pod_status::{is_active, is_available};

/// The largest size that the surge allows for the new ReplicaSet now.
pub fn new_size(total: i32, new: i32, deployment: &Deployment) -> i32 {
    let limit = desired(deployment).saturating_add(max_surge(deployment));
    if total >= limit {
        return new;
    }
    new + (limit - total).min(desired(deployment) - new).max(0)
}

/// Scales the new ReplicaSet as far as the surge allows; returns whether its size changed.
pub fn scale_new(sets: &mut ReplicaSets, deployment: &Deployment) -> bool {
    let total = sets.total();
    let Some(new) = sets.new.as_mut() else { return false };
    let size = new.replicas();
    let wanted = desired(deployment);
    if size == wanted {
        return false;
    }
    let target = if size > wanted { wanted } else { new_size(total, size, deployment) };
    target != size && new.scale(target, deployment)
}

/// Scales old ReplicaSets down as far as availability allows; returns whether any size changed. Removes unavailable pods first,
/// because they could block the rollout forever.
pub fn scale_down_old(sets: &mut ReplicaSets, deployment: &Deployment, pods: &[Arc<PodSummary>], now: Timestamp) -> bool {
    let minimum = desired(deployment) - max_unavailable(deployment);
    let total = sets.total();
    let (new_size, new_available) = sets.new.as_ref().map_or((0, 0), |new| (new.replicas(), new.stable_available()));
    let new_unavailable = new_size - new_available;
    let spare = (total - minimum).saturating_sub(new_unavailable);
    if spare <= 0 {
        return false;
    }
    let mut old: Vec<&mut PlannedReplicaSet> = sets.old.iter_mut().filter(|set| set.replicas() > 0).collect();
    old.sort_by(|left, right| by_age(&left.set, &right.set));
    let cleaned = remove_unavailable(&mut old, spare, deployment, |set| available_pods(set, pods, now));
    let available = sum(old.iter().map(|set| set.stable_available())).saturating_add(new_available);
    let removed = remove(&mut old, available - minimum, deployment);
    cleaned + removed > 0
}

fn available_pods(set: &PlannedReplicaSet, pods: &[Arc<PodSummary>], now: Timestamp) -> i32 {
    let min_ready_seconds = set.set.spec.as_ref().and_then(|spec| spec.min_ready_seconds).unwrap_or(0);
    let own = pods.iter().filter(|pod| controller_of(&pod.metadata).is_some_and(|owner| owner.uid == uid(&set.set.metadata)));
    own.filter(|pod| is_active(pod) && is_available(pod, min_ready_seconds, now)).count().try_into().unwrap_or(i32::MAX)
}

/// Removes up to `limit` replicas that are not available. A status may not yet count pods that have just started.
fn remove_unavailable(
    old: &mut [&mut PlannedReplicaSet],
    limit: i32,
    deployment: &Deployment,
    available_pods: impl Fn(&PlannedReplicaSet) -> i32,
) -> i32 {
    let mut removed = 0;
    for set in old {
        let unavailable = set.replicas() - set.available().max(available_pods(set));
        let count = unavailable.min(limit - removed);
        if count > 0 {
            set.scale(set.replicas() - count, deployment);
            removed += count;
        }
    }
    removed
}

/// Removes up to `limit` replicas, from the oldest ReplicaSet first.
fn remove(old: &mut [&mut PlannedReplicaSet], limit: i32, deployment: &Deployment) -> i32 {
    let mut removed = 0;
    for set in old {
        let count = set.replicas().min(limit - removed);
        if count > 0 {
            set.scale(set.replicas() - count, deployment);
            removed += count;
        }
    }
    removed
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn deployment(replicas: i32, surge: i32, unavailable: i32) -> Deployment {
        serde_json::from_value(json!({"spec": {"replicas": replicas, "selector": {}, "template": {},
            "strategy": {"type": "RollingUpdate", "rollingUpdate": {"maxSurge": surge, "maxUnavailable": unavailable}}}}))
        .unwrap()
    }

    fn set(name: &str, (size, available): (i32, i32)) -> PlannedReplicaSet {
        let set = json!({"metadata": {"name": name}, "spec": {"replicas": size, "selector": {}},
            "status": {"replicas": size, "availableReplicas": available}});
        PlannedReplicaSet::observed(Arc::new(serde_json::from_value(set).unwrap()))
    }

    /// Cases from Kubernetes' documentation and edge cases. A set is written as (size, available).
    #[test]
    fn one_step_of_each_kind() {
        // desired, surge, unavailable, olds, new, expected: olds then new
        type Case = (i32, i32, i32, &'static [(i32, i32)], (i32, i32), &'static [i32]);
        let cases: &[Case] = &[
            // up: as far as the surge goes
            (10, 3, 2, &[(10, 10)], (0, 0), &[10, 3]),
            (10, 0, 2, &[(10, 10)], (0, 0), &[8, 0]),
            (10, 0, 1, &[(5, 5)], (5, 5), &[4, 5]),
            (10, 2, 0, &[(8, 8)], (4, 4), &[6, 4]),
            // a new set that is larger than desired shrinks
            (5, 0, 1, &[(0, 0)], (8, 8), &[0, 5]),
            // down: as far as availability allows
            (10, 2, 0, &[(10, 10)], (2, 0), &[10, 2]),
            (10, 2, 0, &[(10, 10)], (2, 1), &[9, 2]),
            (10, 3, 2, &[(8, 8)], (5, 2), &[6, 5]),
            // unavailable old pods first, oldest set first
            (10, 3, 2, &[(3, 0), (7, 7)], (3, 0), &[1, 7, 3]),
            (10, 3, 2, &[(2, 0), (8, 8)], (3, 3), &[0, 5, 3]),
            // the new set is complete: the old ones are removed
            (3, 1, 0, &[(1, 1)], (3, 3), &[0, 3]),
            // nothing to do
            (3, 1, 0, &[(3, 3)], (1, 0), &[3, 1]),
        ];
        for (wanted, surge, unavailable, olds, new, expected) in cases {
            let deployment = deployment(*wanted, *surge, *unavailable);
            let old = olds.iter().enumerate().map(|(index, sizes)| set(&format!("old{index}"), *sizes)).collect();
            let mut sets = ReplicaSets { new: Some(set("new", *new)), old };
            if !scale_new(&mut sets, &deployment) {
                scale_down_old(&mut sets, &deployment, &[], Timestamp::UNIX_EPOCH);
            }
            let result: Vec<i32> = sets.all().map(PlannedReplicaSet::replicas).collect();
            assert_eq!(&result, expected, "{wanted} +{surge} -{unavailable}: {olds:?} {new:?}");
        }
    }

    #[test]
    fn a_stale_status_is_not_trusted() {
        let deployment = deployment(10, 0, 6);
        let mut old = set("old", (5, 10));
        old.set.metadata.generation = Some(2);
        let mut sets = ReplicaSets { new: Some(set("new", (5, 0))), old: vec![old] };
        assert!(!scale_down_old(&mut sets, &deployment, &[], Timestamp::UNIX_EPOCH), "the ten available pods may be five by now");
    }

    #[test]
    fn pods_that_the_status_does_not_count_yet_are_not_removed_as_unavailable() {
        let owner = json!({ "apiVersion": "apps/v1", "kind": "ReplicaSet", "name": "first", "uid": "first", "controller": true });
        let ready = json!({ "type": "Ready", "status": "True", "lastTransitionTime": "2026-01-01T00:00:00Z" });
        let pod = json!({ "metadata": { "ownerReferences": [owner] }, "status": { "phase": "Running", "conditions": [ready] } });
        let pods = [(); 5].map(|()| Arc::new(serde_json::from_value(pod.clone()).unwrap()));
        let mut first = set("first", (5, 1));
        first.set.metadata.uid = Some("first".to_owned());
        let mut sets = ReplicaSets { new: Some(set("new", (0, 0))), old: vec![first, set("second", (2, 0))] };
        scale_down_old(&mut sets, &deployment(6, 1, 1), &pods, "2026-01-01T00:00:01Z".parse().unwrap());
        assert_eq!(sets.all().map(PlannedReplicaSet::replicas).collect::<Vec<_>>(), [5, 0, 0]);
    }
}
