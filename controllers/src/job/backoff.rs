//! The pause between the failure of a pod and its replacement.

use std::{collections::HashMap, time::Duration};

use jiff::Timestamp;
use trireme_controlloop::{meta::uid, queue::back_off};
use trireme_placement::pod_summary::PodSummary;

use super::{
    pods::{IndexFailures, end_time},
    progress::{PodEnd, Progress},
};

const FIRST_DELAY: Duration = Duration::from_secs(10);
const MAX_DELAY: Duration = Duration::from_secs(10 * 60);

/// The failures of one Job since its last success. As in Kubernetes, they are kept only in memory.
#[derive(Debug, Default)]
pub struct Backoff {
    failures: i64,
    last_failure: Timestamp,
    /// The end of each pod that is included and still has its finalizer, by UID.
    ends: HashMap<String, Timestamp>,
}

impl Backoff {
    pub fn observe(&mut self, progress: &Progress, now: Timestamp) {
        let known = std::mem::take(&mut self.ends);
        let mut new = Vec::new();
        for (pod, end) in &progress.ended {
            let uid = uid(&pod.metadata);
            // A node whose clock is ahead must not delay the Job.
            let time = known.get(uid).copied().unwrap_or_else(|| end_time(pod).min(now));
            self.ends.insert(uid.to_owned(), time);
            if !known.contains_key(uid) {
                new.push((time, *end == PodEnd::Succeeded));
            }
        }
        new.sort_unstable();
        for (time, has_succeeded) in new {
            (self.failures, self.last_failure) = if has_succeeded { (0, Timestamp::MIN) } else { (self.failures + 1, time) };
        }
    }

    /// When the Job may create pods again.
    pub fn job_retry_time(&self) -> Option<Timestamp> {
        (self.failures > 0).then(|| retry_time(self.last_failure, self.failures - 1))
    }

    /// When the index of a failed pod may run again.
    pub fn index_retry_time(&self, pod: &PodSummary) -> Option<Timestamp> {
        self.ends.get(uid(&pod.metadata)).map(|end| retry_time(*end, IndexFailures::before(pod).total()))
    }
}

fn retry_time(failure: Timestamp, earlier_failures: i64) -> Timestamp {
    let delay = back_off(earlier_failures.try_into().unwrap_or(u32::MAX), FIRST_DELAY, MAX_DELAY);
    failure.saturating_add(delay).unwrap_or(Timestamp::MAX)
}
