//! One pass over a Job: its next status, and the writes to pods that are safe once that status is stored. No I/O.

use std::{collections::HashSet, sync::Arc};

use jiff::Timestamp;
use k8s_openapi::{
    api::batch::v1::{Job, JobSpec, JobStatus},
    apimachinery::pkg::apis::meta::v1::Time,
};
use trireme_controlloop::{EventKind, meta::uid};
use trireme_placement::pod_summary::PodSummary;

use super::{
    backoff::Backoff,
    conditions::{
        COMPLETE, FAILED, SUSPENDED, find_true, {self},
    },
    failure_policy::{FailureAction, action_for},
    pods::{NewPod, PodChange, is_tracked},
    progress::{PodEnd, Progress},
    scaling::{missing, surplus},
    verdict::{Verdict, deadline},
};
use crate::{
    common::pod_status::{is_active, is_ready},
    pod_control::{BURST_PODS, non_zero, status_count},
};

#[derive(Debug, Default)]
pub struct Plan {
    pub status: JobStatus,
    pub events: Vec<(EventKind, &'static str, String)>,
    pub changes: Vec<(Arc<PodSummary>, PodChange)>,
    pub create: Vec<NewPod>,
    pub wake_at: Option<Timestamp>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Lifecycle {
    Active,
    /// The Job or its namespace is being deleted. A namespace deletes its Jobs only when all pods are gone, and accepts no new
    /// pods, so none may wait for a replacement.
    Terminating,
}

/// For a Job that has not finished.
pub fn plan(
    job: &Job,
    lifecycle: Lifecycle,
    spec: &JobSpec,
    pods: &[Arc<PodSummary>],
    backoff: &mut Backoff,
    now: Timestamp,
) -> Plan {
    let status = job.status.clone().unwrap_or_default();
    let progress = &Progress::new(spec, &status, pods);
    backoff.observe(progress, now);
    let mut plan = Plan { status: counted_status(progress), ..Plan::default() };
    if !progress.is_suspended() {
        plan.status.start_time.get_or_insert(Time(now));
    }
    if lifecycle == Lifecycle::Terminating {
        // The garbage collector decides what happens to the pods.
        for pod in &progress.tracked {
            plan.record(progress, pod, progress.end_of(pod), PodChange::Untrack);
        }
    } else if let Some(verdict) = Verdict::of(progress, now) {
        plan.stop_pods(progress, &verdict);
        plan.conclude(progress, &verdict, now);
    } else {
        plan.record_ended_pods(progress);
        plan.scale(progress, backoff, now);
        plan.follow_suspension(progress, now);
    }
    plan
}

/// The status with the current numbers. Listed pods that have lost their finalizer move to the counters.
fn counted_status(progress: &Progress) -> JobStatus {
    let mut status = progress.status.clone();
    let tracked: HashSet<&str> = progress.tracked.iter().map(|pod| uid(&pod.metadata)).collect();
    let uncounted = status.uncounted_terminated_pods.get_or_insert_default();
    for (list, counter) in [(&mut uncounted.succeeded, &mut status.succeeded), (&mut uncounted.failed, &mut status.failed)] {
        let (waiting, done): (Vec<_>, Vec<_>) = list.take().into_iter().flatten().partition(|uid| tracked.contains(uid.as_str()));
        *counter = non_zero(counter.unwrap_or(0).saturating_add(status_count(done.len())));
        *list = Some(waiting).filter(|waiting| !waiting.is_empty());
    }
    status.active = non_zero(status_count(progress.active.len()));
    status.ready = Some(status_count(progress.active.iter().filter(|pod| is_ready(pod)).count()));
    status.terminating = Some(status_count(progress.terminating.len()));
    if progress.is_indexed() {
        // Validation lets the counter fall only while the Job is elastic.
        let lowest = if progress.spec.completions == progress.spec.parallelism { None } else { progress.status.succeeded };
        status.succeeded = non_zero(progress.succeeded.try_into().unwrap_or(i32::MAX)).max(lowest);
        status.completed_indexes = (progress.succeeded > 0).then(|| progress.completed_indexes.to_string());
        status.failed_indexes = progress.spec.backoff_limit_per_index.map(|_| progress.failed_indexes.to_string());
    }
    status
}

impl Plan {
    /// Lists the end of a tracked pod in the status, and plans the change that removes its finalizer: both or neither.
    fn record(&mut self, progress: &Progress, pod: &Arc<PodSummary>, end: Option<PodEnd>, change: PodChange) {
        if !progress.listed.contains(uid(&pod.metadata)) {
            if self.changes.len() >= BURST_PODS {
                return;
            }
            let uncounted = self.status.uncounted_terminated_pods.get_or_insert_default();
            let uid = uid(&pod.metadata).to_owned();
            let counted_end = if progress.counts(pod) { end } else { None };
            match counted_end {
                Some(PodEnd::Succeeded) if !progress.is_indexed() => uncounted.succeeded.get_or_insert_default().push(uid),
                None | Some(PodEnd::Succeeded | PodEnd::Failed(FailureAction::Ignore)) => {}
                Some(PodEnd::Failed(_)) => uncounted.failed.get_or_insert_default().push(uid),
            }
        }
        self.changes.push((pod.clone(), change));
    }

    fn change_all<'a>(&mut self, pods: impl Iterator<Item = &'a Arc<PodSummary>>, change: PodChange) {
        self.changes.extend(pods.take(BURST_PODS).map(|pod| (pod.clone(), change)));
    }

    fn record_ended_pods(&mut self, progress: &Progress) {
        let kept: HashSet<&str> = progress.awaiting_retry.values().map(|pod| uid(&pod.metadata)).collect();
        for pod in progress.tracked.iter().filter(|pod| !kept.contains(uid(&pod.metadata))) {
            if let Some(end) = progress.end_of(pod) {
                self.record(progress, pod, Some(end), PodChange::Untrack);
            }
        }
    }

    fn scale(&mut self, progress: &Progress, backoff: &Backoff, now: Timestamp) {
        let surplus = surplus(progress, now);
        self.change_all(surplus.iter(), PodChange::Delete);
        if surplus.is_empty() {
            // Their deletion was interrupted, and they are needed again.
            self.change_all(progress.active.iter().copied().filter(|pod| !is_tracked(pod)), PodChange::Track);
            (self.create, self.wake_at) = missing(progress, backoff, now);
        }
        self.wake_at = self.wake_at.into_iter().chain(deadline(progress, now)).min();
    }

    fn follow_suspension(&mut self, progress: &Progress, now: Timestamp) {
        let (event, condition @ [.., message]) = match (progress.is_suspended(), find_true(progress.status, SUSPENDED)) {
            (true, None) => ("Suspended", ["True", "JobSuspended", "Job suspended"]),
            (false, Some(_)) => ("Resumed", ["False", "JobResumed", "Job resumed"]),
            _ => return,
        };
        conditions::set(&mut self.status, SUSPENDED, condition, now);
        self.status.start_time = (!progress.is_suspended()).then_some(Time(now));
        self.events.push((EventKind::Normal, event, message.to_owned()));
    }

    /// The pods that a failed Job stops count as failed. Those that a successful one stops do not count.
    fn stop_pods(&mut self, progress: &Progress, verdict: &Verdict) {
        for pod in &progress.tracked {
            let mut end = progress.end_of(pod);
            if end.is_none() && verdict.is_failure() {
                end = Some(PodEnd::Failed(action_for(progress.spec, pod)));
            }
            let change = if is_active(pod) { PodChange::Delete } else { PodChange::Untrack };
            self.record(progress, pod, end, change);
        }
        self.change_all(progress.active.iter().copied().filter(|pod| !is_tracked(pod)), PodChange::Delete);
    }

    /// Stores the verdict, and finishes the Job once all its pods have ended and are counted.
    fn conclude(&mut self, progress: &Progress, verdict: &Verdict, now: Timestamp) {
        let condition = ["True", &verdict.reason, &verdict.message];
        if find_true(progress.status, verdict.condition).is_none() {
            conditions::set(&mut self.status, verdict.condition, condition, now);
        }
        if !(progress.active.is_empty() && progress.terminating.is_empty() && progress.tracked.is_empty()) {
            return;
        }
        // Validation asks for a start, also of a Job that ends while it is suspended. Another master's clock may have set it.
        let start = self.status.start_time.get_or_insert(Time(now)).0;
        if verdict.is_failure() {
            conditions::set(&mut self.status, FAILED, condition, now);
            self.events.push((EventKind::Warning, verdict.event_reason(), verdict.message.clone()));
            return;
        }
        conditions::set(&mut self.status, COMPLETE, condition, now);
        self.status.completion_time = Some(Time(now.max(start)));
        if progress.spec.completions.is_some_and(|completions| progress.succeeded > i64::from(completions)) {
            let message = "Too many succeeded pods running after completion count reached";
            self.events.push((EventKind::Warning, "TooManySucceededPods", message.to_owned()));
        }
        self.events.push((EventKind::Normal, "Completed", "Job completed".to_owned()));
    }
}
