//! The grace period and the deadline of a pod. No I/O.

use std::time::Duration;

use jiff::{SignedDuration, Timestamp};
use k8s_openapi::api::core::v1::Pod;

/// How long the pod may take to stop. At least one second, as in the kubelet.
pub fn grace_period(pod: &Pod) -> Duration {
    let deletion_seconds = match pod.metadata.deletion_timestamp {
        Some(_) => pod.metadata.deletion_grace_period_seconds,
        None => None,
    };
    let spec_seconds = pod.spec.as_ref().and_then(|spec| spec.termination_grace_period_seconds).unwrap_or(30);
    at_least_one_second(deletion_seconds.unwrap_or(spec_seconds))
}

/// Converts a number of seconds to a duration of at least one second.
pub fn at_least_one_second(seconds: i64) -> Duration {
    Duration::from_secs(u64::try_from(seconds).unwrap_or(0).max(1))
}

/// The time at which `activeDeadlineSeconds` is over.
pub fn active_deadline(pod: &Pod, start: Option<Timestamp>) -> Option<Timestamp> {
    let seconds = pod.spec.as_ref()?.active_deadline_seconds?;
    start?.saturating_add(SignedDuration::from_secs(seconds)).ok()
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn the_deletions_grace_period_overrides_the_specs() {
        for (pod, expected) in [
            (json!({ "spec": { "containers": [] } }), 30),
            (json!({ "spec": { "containers": [], "terminationGracePeriodSeconds": 5 } }), 5),
            (json!({ "spec": { "containers": [], "terminationGracePeriodSeconds": 0 } }), 1),
            (
                json!({
                    "metadata": { "deletionTimestamp": "2026-01-01T00:00:00Z", "deletionGracePeriodSeconds": 2 },
                    "spec": { "containers": [], "terminationGracePeriodSeconds": 60 },
                }),
                2,
            ),
        ] {
            let pod: Pod = serde_json::from_value(pod).unwrap();
            assert_eq!(grace_period(&pod), Duration::from_secs(expected));
        }
    }
}
