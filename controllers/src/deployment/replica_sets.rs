//! Copies of a Deployment's ReplicaSets that a plan changes before they are written.

use std::{cmp::Ordering, sync::Arc};

use k8s_openapi::api::apps::v1::{Deployment, ReplicaSet};
use trireme_controlloop::meta::name;

use super::{
    annotations::{desired_replicas, max_replicas, set_sizes},
    strategy::{desired, max_surge},
};

/// One ReplicaSet in a plan.
#[derive(Clone, Debug)]
pub struct PlannedReplicaSet {
    /// As it will be written.
    pub set: ReplicaSet,
    /// As it was observed; `None` if it does not exist yet.
    pub observed: Option<Arc<ReplicaSet>>,
    /// Texts of the `ScalingReplicaSet` events, in order.
    pub scaling_events: Vec<String>,
}

impl PlannedReplicaSet {
    pub fn observed(set: Arc<ReplicaSet>) -> Self {
        PlannedReplicaSet { set: (*set).clone(), observed: Some(set), scaling_events: Vec::new() }
    }

    /// The desired size.
    pub fn replicas(&self) -> i32 {
        self.set.spec.as_ref().and_then(|spec| spec.replicas).unwrap_or(1).max(0)
    }

    /// Whether its status belongs to an earlier spec.
    fn is_stale(&self) -> bool {
        let observed = self.set.status.as_ref().and_then(|status| status.observed_generation).unwrap_or(0);
        self.set.metadata.generation.unwrap_or(0) > observed
    }

    /// The available pods its status reports.
    pub fn available(&self) -> i32 {
        self.set.status.as_ref().and_then(|status| status.available_replicas).unwrap_or(0)
    }

    /// The available pods that will stay. The status of an earlier spec may count pods that are being deleted, so it counts as
    /// zero. Pods beyond the desired size will be deleted.
    pub fn stable_available(&self) -> i32 {
        if self.is_stale() { 0 } else { self.available().min(self.replicas()) }
    }

    /// The ready pods its status reports.
    pub fn ready(&self) -> i32 {
        self.set.status.as_ref().and_then(|status| status.ready_replicas).unwrap_or(0)
    }

    /// The pods its status reports.
    pub fn actual(&self) -> i32 {
        self.set.status.as_ref().map_or(0, |status| status.replicas)
    }

    /// Whether it differs from the observed ReplicaSet and has to be written.
    pub fn changed(&self) -> bool {
        self.observed.as_ref().is_some_and(|observed| **observed != self.set)
    }

    /// Sets the size and the annotations about it; returns whether the size changed.
    pub fn scale(&mut self, replicas: i32, deployment: &Deployment) -> bool {
        assert!(replicas >= 0, "a ReplicaSet is never scaled below zero");
        let before = self.replicas();
        let wanted = desired(deployment);
        let noted = desired_replicas(&self.set) == Some(wanted)
            && max_replicas(&self.set) == Some(wanted.saturating_add(max_surge(deployment)));
        if !noted {
            set_sizes(&mut self.set, deployment);
        }
        if before == replicas {
            return false;
        }
        self.set.spec.get_or_insert_default().replicas = Some(replicas);
        let direction = if before < replicas { "up" } else { "down" };
        self.scaling_events
            .push(format!("Scaled {direction} replica set {} from {before} to {replicas}", name(&self.set.metadata)));
        true
    }
}

/// The ReplicaSet of the current template, if there is one, and all others.
#[derive(Clone, Debug)]
pub struct ReplicaSets {
    pub new: Option<PlannedReplicaSet>,
    pub old: Vec<PlannedReplicaSet>,
}

impl ReplicaSets {
    pub fn all(&self) -> impl Iterator<Item = &PlannedReplicaSet> {
        self.old.iter().chain(&self.new)
    }

    /// ReplicaSets with a desired size above zero.
    pub fn active_mut(&mut self) -> Vec<&mut PlannedReplicaSet> {
        self.old.iter_mut().chain(&mut self.new).filter(|set| set.replicas() > 0).collect()
    }

    /// The sum of the desired sizes.
    pub fn total(&self) -> i32 {
        sum(self.all().map(PlannedReplicaSet::replicas))
    }
}

/// Saturates instead of overflowing, because users choose the sizes.
pub fn sum(counts: impl Iterator<Item = i32>) -> i32 {
    counts.fold(0, i32::saturating_add)
}

/// Oldest first; by name among equals.
pub fn by_age(left: &ReplicaSet, right: &ReplicaSet) -> Ordering {
    let left_created = left.metadata.creation_timestamp.as_ref().map(|time| time.0);
    let right_created = right.metadata.creation_timestamp.as_ref().map(|time| time.0);
    left_created.cmp(&right_created).then_with(|| name(&left.metadata).cmp(name(&right.metadata)))
}
