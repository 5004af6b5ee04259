//! The status of a Deployment: its counts, whether it is available, and whether its rollout progresses.

use std::time::Duration;

use jiff::{SignedDuration, Timestamp};
use k8s_openapi::api::apps::v1::{Deployment, DeploymentCondition, DeploymentStatus, ReplicaSetCondition};
use trireme_controlloop::meta::name;

use super::{
    conditions::{
        AVAILABLE, NEW_REPLICA_SET_AVAILABLE, PROGRESS_DEADLINE_EXCEEDED, PROGRESSING, REPLICA_FAILURE, REPLICA_SET_UPDATED,
        condition, find, reason, remove, replace, set,
    },
    replica_sets::{PlannedReplicaSet, ReplicaSets, sum},
    strategy::{desired, max_unavailable},
};
use crate::pod_control::non_zero;

/// The seconds after which a rollout without progress has failed; `None` if there is no deadline.
pub fn progress_deadline(deployment: &Deployment) -> Option<i32> {
    let seconds = deployment.spec.as_ref().and_then(|spec| spec.progress_deadline_seconds);
    seconds.filter(|seconds| *seconds != i32::MAX)
}

/// The counts and the `Available` condition; all other conditions are kept from `before`.
pub fn counts(deployment: &Deployment, before: &DeploymentStatus, sets: &ReplicaSets, now: Timestamp) -> DeploymentStatus {
    let sum = |of: fn(&PlannedReplicaSet) -> i32| sum(sets.all().map(of));
    let available = sum(PlannedReplicaSet::available);
    let terminating: Option<Vec<i32>> =
        sets.all().map(|set| set.set.status.as_ref().and_then(|status| status.terminating_replicas)).collect();
    let mut status = DeploymentStatus {
        observed_generation: deployment.metadata.generation,
        replicas: non_zero(sum(PlannedReplicaSet::actual)),
        updated_replicas: non_zero(sets.new.as_ref().map_or(0, PlannedReplicaSet::actual)),
        ready_replicas: non_zero(sum(PlannedReplicaSet::ready)),
        available_replicas: non_zero(available),
        unavailable_replicas: non_zero((sum(PlannedReplicaSet::replicas) - available).max(0)),
        // Unknown until every ReplicaSet has reported its count.
        terminating_replicas: terminating.map(|counts| counts.into_iter().fold(0, i32::saturating_add)),
        collision_count: before.collision_count,
        conditions: before.conditions.clone(),
    };
    let availability = if available >= desired(deployment) - max_unavailable(deployment) {
        condition(AVAILABLE, "True", "MinimumReplicasAvailable", "Deployment has minimum availability.", now)
    } else {
        condition(AVAILABLE, "False", "MinimumReplicasUnavailable", "Deployment does not have minimum availability.", now)
    };
    set(&mut status, availability);
    status
}

/// Whether every pod has the current template and is available, and no old pod is left.
pub fn is_complete(deployment: &Deployment, status: &DeploymentStatus) -> bool {
    let wanted = desired(deployment);
    status.updated_replicas.unwrap_or(0) == wanted
        && status.replicas.unwrap_or(0) == wanted
        && status.available_replicas.unwrap_or(0) == wanted
        && status.observed_generation >= deployment.metadata.generation
}

/// Whether there are more new pods, fewer old ones, more ready or more available ones than before.
fn has_progressed(before: &DeploymentStatus, after: &DeploymentStatus) -> bool {
    after.updated_replicas.unwrap_or(0) > before.updated_replicas.unwrap_or(0)
        || old_replicas(after) < old_replicas(before)
        || after.ready_replicas.unwrap_or(0) > before.ready_replicas.unwrap_or(0)
        || after.available_replicas.unwrap_or(0) > before.available_replicas.unwrap_or(0)
}

fn old_replicas(status: &DeploymentStatus) -> i32 {
    status.replicas.unwrap_or(0) - status.updated_replicas.unwrap_or(0)
}

/// Whether the last reported progress is older than the deadline.
fn has_timed_out(deadline: i32, status: &DeploymentStatus, now: Timestamp) -> bool {
    let Some(condition) = find(status, PROGRESSING) else { return false };
    match condition.reason.as_deref() {
        Some(NEW_REPLICA_SET_AVAILABLE) => false,
        Some(PROGRESS_DEADLINE_EXCEEDED) => true,
        _ => time_left(deadline, condition, now).is_some_and(|left| left < SignedDuration::ZERO),
    }
}

fn time_left(deadline: i32, condition: &DeploymentCondition, now: Timestamp) -> Option<SignedDuration> {
    let since = condition.last_update_time.as_ref()?.0;
    Some(SignedDuration::from_secs(deadline.into()) - now.duration_since(since))
}

/// The status during and after a rollout. `before` is the observed status with the conditions that this reconcile has set.
pub fn rollout_status(
    deployment: &Deployment,
    before: &DeploymentStatus,
    sets: &ReplicaSets,
    now: Timestamp,
) -> DeploymentStatus {
    let mut status = counts(deployment, before, sets, now);
    match progress_deadline(deployment) {
        None => remove(&mut status, PROGRESSING),
        // A completed rollout stays complete when pods come and go later.
        Some(_)
            if status.replicas == status.updated_replicas && reason(before, PROGRESSING) == Some(NEW_REPLICA_SET_AVAILABLE) => {}
        Some(deadline) => update_progressing_condition(deployment, before, &mut status, sets, deadline, now),
    }
    match replica_failure(sets) {
        Some(failure) => set(&mut status, failure),
        None => remove(&mut status, REPLICA_FAILURE),
    }
    status
}

fn update_progressing_condition(
    deployment: &Deployment,
    before: &DeploymentStatus,
    status: &mut DeploymentStatus,
    sets: &ReplicaSets,
    deadline: i32,
    now: Timestamp,
) {
    let subject = match &sets.new {
        Some(new) => format!("ReplicaSet {:?}", name(&new.set.metadata)),
        None => format!("Deployment {:?}", name(&deployment.metadata)),
    };
    if is_complete(deployment, status) {
        let text = format!("{subject} has successfully progressed.");
        set(status, condition(PROGRESSING, "True", NEW_REPLICA_SET_AVAILABLE, text, now));
    } else if has_progressed(before, status) {
        // The deadline counts from the update time. So progress changes that time even if status and reason are the same.
        let mut progressing = condition(PROGRESSING, "True", REPLICA_SET_UPDATED, format!("{subject} is progressing."), now);
        if let Some(earlier) = find(before, PROGRESSING).filter(|earlier| earlier.status == "True") {
            progressing.last_transition_time.clone_from(&earlier.last_transition_time);
        }
        replace(status, progressing);
    } else if has_timed_out(deadline, status, now) {
        let text = format!("{subject} has timed out progressing.");
        set(status, condition(PROGRESSING, "False", PROGRESS_DEADLINE_EXCEEDED, text, now));
    }
}

/// The `ReplicaFailure` condition of the new ReplicaSet, or of the first old one that has it.
fn replica_failure(sets: &ReplicaSets) -> Option<DeploymentCondition> {
    let found = sets.new.as_ref().and_then(failure_condition).or_else(|| sets.old.iter().find_map(failure_condition))?;
    Some(DeploymentCondition {
        type_: REPLICA_FAILURE.into(),
        status: found.status,
        reason: found.reason,
        message: found.message,
        last_update_time: found.last_transition_time.clone(),
        last_transition_time: found.last_transition_time,
    })
}

fn failure_condition(set: &PlannedReplicaSet) -> Option<ReplicaSetCondition> {
    let conditions = set.set.status.as_ref()?.conditions.as_ref()?;
    conditions.iter().find(|condition| condition.type_ == REPLICA_FAILURE).cloned()
}

/// When to reconcile again, because the deadline passes then without any other event.
pub fn next_deadline(deployment: &Deployment, status: &DeploymentStatus, now: Timestamp) -> Option<Duration> {
    let deadline = progress_deadline(deployment)?;
    let progressing = find(status, PROGRESSING)?;
    if is_complete(deployment, status)
        || matches!(progressing.reason.as_deref(), Some(PROGRESS_DEADLINE_EXCEEDED | NEW_REPLICA_SET_AVAILABLE))
    {
        return None;
    }
    let left = Duration::try_from(time_left(deadline, progressing, now)?).unwrap_or(Duration::ZERO);
    // The condition's time has no fraction of a second, so add one second.
    Some(left + Duration::from_secs(1))
}
