//! The numbers of pods in an owner's status.

use std::{sync::Arc, time::Duration};

use jiff::Timestamp;
use trireme_placement::pod_summary::PodSummary;

use crate::common::pod_status;

pub fn status_count(count: usize) -> i32 {
    i32::try_from(count).unwrap_or(i32::MAX)
}

/// Kubernetes leaves these counts out if they are zero.
pub fn non_zero(count: i32) -> Option<i32> {
    (count != 0).then_some(count)
}

/// How long until the next pod that is ready now becomes available.
pub fn next_availability(active: &[Arc<PodSummary>], min_ready_seconds: i32, now: Timestamp) -> Option<Duration> {
    let next = active.iter().filter_map(|pod| pod_status::available_at(pod, min_ready_seconds)).filter(|at| *at > now).min()?;
    // A watch event may be slightly early, compared with the clock that stamped it.
    Duration::try_from(next.duration_since(now)).ok().map(|delay| delay + Duration::from_millis(50))
}
