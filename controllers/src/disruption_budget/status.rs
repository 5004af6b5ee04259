//! The status of a budget. No I/O.

use std::{collections::BTreeMap, sync::Arc};

use jiff::Timestamp;
use k8s_openapi::{
    api::policy::v1::{PodDisruptionBudgetSpec, PodDisruptionBudgetStatus},
    apimachinery::pkg::{
        apis::meta::v1::{Condition, Time},
        util::intstr::IntOrString,
    },
};
use trireme_controlloop::meta::{is_deleting, name};
use trireme_placement::{disruption_budget::DisruptionBudget, pod_summary::PodSummary};

use crate::{
    common::{
        deadline::plus_seconds,
        int_or_percent::{Rounding, scaled},
        pod_status::is_ready,
        zones::lost::is_lost,
    },
    pod_control::status_count,
};

const CONDITION: &str = "DisruptionAllowed";
/// A pod in `disruptedPods` that is not deleted within this time counts as healthy again.
const DELETION_TIMEOUT_SECONDS: i64 = 120;

#[derive(Default)]
pub struct Plan {
    pub status: PodDisruptionBudgetStatus,
    /// The pods whose entry in `disruptedPods` has timed out.
    pub not_deleted: Vec<Arc<PodSummary>>,
    pub wake_at: Option<Timestamp>,
}

/// Whether the budget refers to the replicas of the pods' owners.
pub fn is_relative(spec: &PodDisruptionBudgetSpec) -> bool {
    spec.max_unavailable.is_some() || matches!(spec.min_available, Some(IntOrString::String(_)))
}

/// `replicas` is the sum of the owners, which only a relative budget needs.
pub fn count(budget: &DisruptionBudget, pods: &[Arc<PodSummary>], replicas: i32, now: Timestamp) -> Plan {
    let (expected, desired) = match (&budget.spec.max_unavailable, &budget.spec.min_available) {
        (Some(most), _) => (replicas, replicas.saturating_sub(scaled(most, replicas, Rounding::Up)).max(0)),
        (None, Some(IntOrString::Int(least))) => (status_count(pods.len()), *least),
        (None, Some(percent)) => (replicas, scaled(percent, replicas, Rounding::Up)),
        (None, None) => (0, 0),
    };
    let mut healthy = 0;
    let mut disrupted = BTreeMap::new();
    let mut not_deleted = Vec::new();
    for pod in pods.iter().filter(|pod| !is_deleting(&pod.metadata)) {
        match budget.status.disrupted_pods.as_ref().and_then(|pods| pods.get_key_value(name(&pod.metadata))) {
            Some((name, evicted)) if deletion_deadline(evicted) > now => _ = disrupted.insert(name.clone(), evicted.clone()),
            entry => {
                healthy += i32::from(is_ready(pod) && !is_lost(pod));
                not_deleted.extend(entry.map(|_| pod.clone()));
            }
        }
    }
    let allowed = if expected > 0 { i32::saturating_sub(healthy, desired).max(0) } else { 0 };
    let wake_at = disrupted.values().map(deletion_deadline).min();
    let mut status = PodDisruptionBudgetStatus {
        conditions: budget.status.conditions.clone(),
        current_healthy: Some(healthy),
        desired_healthy: Some(desired),
        disrupted_pods: Some(disrupted).filter(|pods| !pods.is_empty()),
        disruptions_allowed: Some(allowed),
        expected_pods: Some(expected),
        observed_generation: budget.metadata.generation,
    };
    set_condition(&mut status, if allowed > 0 { ["True", "SufficientPods", ""] } else { ["False", "InsufficientPods", ""] }, now);
    Plan { status, not_deleted, wake_at }
}

fn deletion_deadline(evicted: &Time) -> Timestamp {
    plus_seconds(evicted.0, DELETION_TIMEOUT_SECONDS)
}

/// A budget that cannot be counted allows nothing.
pub fn failed(budget: &DisruptionBudget, why: &str, now: Timestamp) -> Plan {
    let mut status = PodDisruptionBudgetStatus { disruptions_allowed: Some(0), ..budget.status.clone() };
    set_condition(&mut status, ["False", "SyncFailed", why], now);
    Plan { status, ..Plan::default() }
}

fn set_condition(budget: &mut PodDisruptionBudgetStatus, fields: [&str; 3], now: Timestamp) {
    let [status, reason, message] = fields.map(str::to_owned);
    let observed_generation = budget.observed_generation;
    let new =
        Condition { type_: CONDITION.into(), status, reason, message, observed_generation, last_transition_time: Time(now) };
    let conditions = budget.conditions.get_or_insert_default();
    match conditions.iter_mut().find(|old| old.type_ == CONDITION) {
        Some(old) if old.status == new.status => {
            *old = Condition { last_transition_time: old.last_transition_time.clone(), ..new }
        }
        Some(old) => *old = new,
        None => conditions.push(new),
    }
}
