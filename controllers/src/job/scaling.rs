//! Which pods a Job without a verdict lacks, and which it no longer needs.

use std::{collections::HashSet, sync::Arc};

use jiff::Timestamp;
use trireme_placement::pod_summary::PodSummary;

use super::{
    backoff::Backoff,
    failure_policy::{FailureAction, action_for},
    pods::{IndexFailures, NewPod, is_tracked},
    progress::Progress,
};
use crate::{
    pod_control::BURST_PODS,
    replica_set::{Spread, rank_for_deletion},
};

fn wanted_active(progress: &Progress) -> usize {
    let parallelism = i64::from(progress.spec.parallelism.unwrap_or(1));
    let wanted = match progress.spec.completions {
        _ if progress.is_suspended() => 0,
        Some(completions) => parallelism.min(i64::from(completions) - progress.succeeded),
        None if progress.succeeded > 0 => return progress.active.len(),
        None => parallelism,
    };
    usize::try_from(wanted).unwrap_or(0)
}

/// The active pods to delete: those whose index needs no pod or has a better one, and those above the wanted number.
pub fn surplus(progress: &Progress, now: Timestamp) -> Vec<Arc<PodSummary>> {
    let mut pods: Vec<Arc<PodSummary>> = progress.active.iter().copied().cloned().collect();
    rank_for_deletion(&mut pods, &Spread::default(), now);
    // An earlier pass has begun to delete the pods without a finalizer.
    pods.sort_by_key(|pod| is_tracked(pod));
    let mut taken = HashSet::new();
    let is_useful = |pod: &Arc<PodSummary>| !progress.is_indexed() || progress.open_index(pod).is_some_and(|it| taken.insert(it));
    let (useful, mut surplus): (Vec<_>, Vec<_>) = pods.into_iter().rev().partition(is_useful);
    surplus.extend(useful.into_iter().skip(wanted_active(progress)));
    surplus
}

/// The pods to create now, and when the next one may be created that has to wait.
pub fn missing(progress: &Progress, backoff: &Backoff, now: Timestamp) -> (Vec<NewPod>, Option<Timestamp>) {
    let awaited = if progress.waits_for_terminating() { progress.terminating.as_slice() } else { &[] };
    let present = progress.active.iter().chain(awaited);
    let room = wanted_active(progress).saturating_sub(present.clone().count()).min(BURST_PODS);
    let retry_time = if progress.spec.backoff_limit_per_index.is_none() { backoff.job_retry_time() } else { None };
    if retry_time > Some(now) {
        return (Vec::new(), retry_time);
    }
    if !progress.is_indexed() {
        return (vec![NewPod::default(); room], None);
    }
    let taken = progress.completed_indexes.union(&progress.failed_indexes).with(present.filter_map(|pod| progress.index(pod)));
    let mut pods = Vec::new();
    let mut retry_times = Vec::new();
    for index in taken.missing(progress.completions()).take(room) {
        let previous = progress.awaiting_retry.get(&index);
        let failures = previous.map(|pod| failures_including(progress, pod)).unwrap_or_default();
        match previous.and_then(|pod| backoff.index_retry_time(pod)) {
            Some(time) if time > now => retry_times.push(time),
            _ => pods.push(NewPod { index: Some(index), failures }),
        }
    }
    (pods, retry_times.into_iter().min())
}

fn failures_including(progress: &Progress, pod: &PodSummary) -> IndexFailures {
    let mut failures = IndexFailures::before(pod);
    match action_for(progress.spec, pod) {
        FailureAction::Ignore => failures.ignored += 1,
        _ => failures.counted += 1,
    }
    failures
}
