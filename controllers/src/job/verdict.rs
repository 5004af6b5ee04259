//! Decides whether a Job has succeeded or failed. A verdict that is in the status never changes.

use jiff::Timestamp;
use k8s_openapi::api::batch::v1::SuccessPolicyRule;

use super::{
    conditions::{FAILURE_TARGET, SUCCESS_CRITERIA_MET, SUSPENDED, find_true},
    failure_policy::FailureAction,
    index_set::IndexSet,
    pods::container_statuses,
    progress::{PodEnd, Progress},
};
use crate::common::deadline::plus_seconds;

const POD_FAILURE_POLICY: &str = "PodFailurePolicy";
/// Reason and message of the other failures. The first one that applies is reported.
const FAILURES: [(&str, &str); 4] = [
    ("BackoffLimitExceeded", "Job has reached the specified backoff limit"),
    ("DeadlineExceeded", "Job was active longer than specified deadline"),
    ("MaxFailedIndexesExceeded", "Job has exceeded the specified maximal number of failed indexes"),
    ("FailedIndexes", "Job has failed indexes"),
];

pub struct Verdict {
    /// `SuccessCriteriaMet` or `FailureTarget`.
    pub condition: &'static str,
    pub reason: String,
    pub message: String,
}

impl Verdict {
    fn new(condition: &'static str, reason: &str, message: &str) -> Self {
        Self { condition, reason: reason.to_owned(), message: message.to_owned() }
    }

    pub fn of(progress: &Progress, now: Timestamp) -> Option<Self> {
        let recorded = [SUCCESS_CRITERIA_MET, FAILURE_TARGET].into_iter().find_map(|condition| {
            let found = find_true(progress.status, condition)?.clone();
            Some(Self { condition, reason: found.reason.unwrap_or_default(), message: found.message.unwrap_or_default() })
        });
        recorded.or_else(|| failure(progress, now)).or_else(|| success(progress))
    }

    pub fn is_failure(&self) -> bool {
        self.condition == FAILURE_TARGET
    }

    /// The reason of the event about a failure. Other clients can write a verdict too, with any reason.
    pub fn event_reason(&self) -> &'static str {
        let mut known = FAILURES.into_iter().map(|(reason, _)| reason).chain([POD_FAILURE_POLICY]);
        known.find(|reason| *reason == self.reason).unwrap_or("Failed")
    }
}

/// The end of `activeDeadlineSeconds`. The time starts again when the Job is resumed.
pub fn deadline(progress: &Progress, now: Timestamp) -> Option<Timestamp> {
    if progress.is_suspended() {
        return None;
    }
    let seconds = progress.spec.active_deadline_seconds?;
    let start = if find_true(progress.status, SUSPENDED).is_none() { progress.status.start_time.as_ref() } else { None };
    Some(plus_seconds(start.map_or(now, |start| start.0), seconds))
}

fn failure(progress: &Progress, now: Timestamp) -> Option<Verdict> {
    for (_, end) in &progress.ended {
        if let PodEnd::Failed(FailureAction::FailJob { message }) = end {
            return Some(Verdict::new(FAILURE_TARGET, POD_FAILURE_POLICY, message));
        }
    }
    let limit = i64::from(progress.spec.backoff_limit.unwrap_or(i32::MAX));
    let failed_indexes = progress.failed_indexes.count();
    let [backoff_limit, past_deadline, too_many_indexes, some_indexes] = FAILURES;
    let (reason, message) = if progress.failed > limit || restarts(progress) >= limit.max(1) {
        backoff_limit
    } else if deadline(progress, now).is_some_and(|deadline| deadline <= now) {
        past_deadline
    } else if progress.spec.max_failed_indexes.is_some_and(|most| failed_indexes > i64::from(most)) {
        too_many_indexes
    } else if failed_indexes > 0 && failed_indexes + progress.succeeded >= progress.completions() {
        some_indexes
    } else {
        return None;
    };
    Some(Verdict::new(FAILURE_TARGET, reason, message))
}

/// With `restartPolicy: OnFailure`, containers fail but pods do not.
fn restarts(progress: &Progress) -> i64 {
    if progress.spec.template.spec.as_ref().and_then(|spec| spec.restart_policy.as_deref()) != Some("OnFailure") {
        return 0;
    }
    let containers = progress.active.iter().chain(&progress.terminating).flat_map(|pod| container_statuses(pod));
    containers.map(|container| i64::from(container.restart_count)).sum()
}

fn success(progress: &Progress) -> Option<Verdict> {
    let mut rules = progress.spec.success_policy.iter().flat_map(|policy| &policy.rules);
    if let Some(position) = rules.position(|rule| is_met(rule, progress)) {
        return Some(Verdict::new(SUCCESS_CRITERIA_MET, "SuccessPolicy", &format!("Matched rules at index {position}")));
    }
    // Without `completions`, the pods share a queue of work, and the first success means that the queue is empty.
    let is_complete = progress.succeeded >= progress.spec.completions.map_or(1, i64::from) && progress.active.is_empty();
    is_complete.then(|| Verdict::new(SUCCESS_CRITERIA_MET, "CompletionsReached", "Reached expected number of succeeded pods"))
}

fn is_met(rule: &SuccessPolicyRule, progress: &Progress) -> bool {
    let enough = rule.succeeded_count.map_or(i64::MAX, i64::from);
    let Some(text) = &rule.succeeded_indexes else { return progress.succeeded >= enough.max(1) };
    let wanted = IndexSet::parse(Some(text), progress.completions());
    let in_both = wanted.count() + progress.succeeded - wanted.union(&progress.completed_indexes).count();
    in_both >= enough.min(wanted.count()).max(1)
}
