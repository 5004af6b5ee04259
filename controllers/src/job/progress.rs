//! How far a Job is: what its status has recorded, plus the pods that have ended since.

use std::{
    collections::{HashMap, HashSet},
    sync::Arc,
};

use k8s_openapi::api::batch::v1::{JobSpec, JobStatus};
use trireme_controlloop::meta::{is_deleting, uid};
use trireme_placement::pod_summary::PodSummary;

use super::{
    failure_policy::{FailureAction, action_for},
    index_set::IndexSet,
    pods::{IndexFailures, index_of, is_tracked},
};
use crate::common::pod_status::{is_active, is_finished, phase};

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum PodEnd {
    Succeeded,
    Failed(FailureAction),
}

pub struct Progress<'a> {
    pub spec: &'a JobSpec,
    pub status: &'a JobStatus,
    pub active: Vec<&'a Arc<PodSummary>>,
    pub terminating: Vec<&'a Arc<PodSummary>>,
    /// The pods with the tracking finalizer.
    pub tracked: Vec<&'a Arc<PodSummary>>,
    /// The tracked pods that have ended and that count.
    pub ended: Vec<(&'a PodSummary, PodEnd)>,
    /// The UIDs in `uncountedTerminatedPods`.
    pub listed: HashSet<&'a str>,
    pub succeeded: i64,
    pub failed: i64,
    pub completed_indexes: IndexSet,
    pub failed_indexes: IndexSet,
    /// The last pod of each index that waits for a retry. It keeps its finalizer, because only it knows the index's failures.
    pub awaiting_retry: HashMap<i64, &'a PodSummary>,
}

impl<'a> Progress<'a> {
    pub fn new(spec: &'a JobSpec, status: &'a JobStatus, pods: &'a [Arc<PodSummary>]) -> Self {
        let completions = spec.completions.unwrap_or(0).into();
        let uncounted = status.uncounted_terminated_pods.as_ref();
        let successes = uncounted.and_then(|pods| pods.succeeded.as_deref()).unwrap_or_default();
        let failures = uncounted.and_then(|pods| pods.failed.as_deref()).unwrap_or_default();
        let mut progress = Self {
            spec,
            status,
            active: pods.iter().filter(|pod| is_active(pod)).collect(),
            terminating: pods.iter().filter(|pod| is_deleting(&pod.metadata) && !is_finished(pod)).collect(),
            tracked: pods.iter().filter(|pod| is_tracked(pod)).collect(),
            ended: Vec::new(),
            listed: successes.iter().chain(failures).map(String::as_str).collect(),
            succeeded: i64::from(status.succeeded.unwrap_or(0)) + successes.len() as i64,
            failed: i64::from(status.failed.unwrap_or(0)) + failures.len() as i64,
            completed_indexes: IndexSet::parse(status.completed_indexes.as_deref(), completions),
            failed_indexes: IndexSet::parse(status.failed_indexes.as_deref(), completions),
            awaiting_retry: HashMap::new(),
        };
        progress.add_ended_pods();
        if progress.is_indexed() {
            progress.add_completed_indexes();
        }
        if let Some(limit) = spec.backoff_limit_per_index {
            progress.add_failed_indexes(limit.into());
            progress.find_retries();
        }
        progress
    }

    pub fn is_indexed(&self) -> bool {
        self.spec.completion_mode.as_deref() == Some("Indexed")
    }

    pub fn is_suspended(&self) -> bool {
        self.spec.suspend == Some(true)
    }

    /// Whether a terminating pod keeps its place until it has ended. Otherwise it counts as failed at once.
    pub fn waits_for_terminating(&self) -> bool {
        self.spec.pod_replacement_policy.as_deref() == Some("Failed") || self.spec.pod_failure_policy.is_some()
    }

    /// The number of indexes of an indexed Job.
    pub fn completions(&self) -> i64 {
        self.spec.completions.unwrap_or(0).into()
    }

    /// The pod's index, if the Job has it.
    pub fn index(&self, pod: &PodSummary) -> Option<i64> {
        index_of(pod).filter(|index| *index < self.completions())
    }

    /// The same, unless the index has succeeded or failed. The first result of an index stays.
    pub fn open_index(&self, pod: &PodSummary) -> Option<i64> {
        self.index(pod).filter(|index| !self.completed_indexes.contains(*index) && !self.failed_indexes.contains(*index))
    }

    pub fn counts(&self, pod: &PodSummary) -> bool {
        !self.is_indexed() || self.index(pod).is_some()
    }

    pub fn end_of(&self, pod: &PodSummary) -> Option<PodEnd> {
        if phase(pod) == "Succeeded" {
            return Some(PodEnd::Succeeded);
        }
        let has_failed = phase(pod) == "Failed" || is_deleting(&pod.metadata) && !self.waits_for_terminating();
        has_failed.then(|| PodEnd::Failed(action_for(self.spec, pod)))
    }

    fn add_ended_pods(&mut self) {
        let counting = self.tracked.iter().map(|pod| &***pod).filter(|pod| self.counts(pod));
        self.ended = counting.filter_map(|pod| Some((pod, self.end_of(pod)?))).collect();
        for (_, end) in self.ended.iter().filter(|(pod, _)| !self.listed.contains(uid(&pod.metadata))) {
            match end {
                PodEnd::Succeeded => self.succeeded += 1,
                PodEnd::Failed(FailureAction::Ignore) => {}
                PodEnd::Failed(_) => self.failed += 1,
            }
        }
    }

    fn add_completed_indexes(&mut self) {
        let succeeded = self.ended.iter().filter(|(_, end)| *end == PodEnd::Succeeded);
        self.completed_indexes = self.completed_indexes.with(succeeded.filter_map(|(pod, _)| self.open_index(pod)));
        self.succeeded = self.completed_indexes.count();
    }

    fn add_failed_indexes(&mut self, limit: i64) {
        let last_attempts = self.ended.iter().filter(|(pod, end)| match end {
            PodEnd::Succeeded | PodEnd::Failed(FailureAction::Ignore) => false,
            PodEnd::Failed(FailureAction::FailIndex) => true,
            PodEnd::Failed(_) => IndexFailures::before(pod).counted >= limit,
        });
        self.failed_indexes = self.failed_indexes.with(last_attempts.filter_map(|(pod, _)| self.open_index(pod)));
    }

    fn find_retries(&mut self) {
        let running: HashSet<i64> = self.active.iter().filter_map(|pod| index_of(pod)).collect();
        let mut failed: Vec<_> = self.ended.iter().filter_map(|(pod, _)| Some((self.open_index(pod)?, *pod))).collect();
        failed.sort_by_cached_key(|(_, pod)| IndexFailures::before(pod).total());
        self.awaiting_retry = failed.into_iter().filter(|(index, _)| !running.contains(index)).collect();
    }
}
