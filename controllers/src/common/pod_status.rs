//! Questions about the status of a pod.

use jiff::Timestamp;
use k8s_openapi::api::core::v1::PodCondition;
use trireme_controlloop::meta::is_deleting;
use trireme_placement::pod_summary::PodSummary;

/// The pod's phase. Empty if it has none yet.
pub fn phase(pod: &PodSummary) -> &str {
    pod.status.as_ref().and_then(|status| status.phase.as_deref()).unwrap_or_default()
}

/// Whether the pod is neither finished nor being deleted. Only active pods count as replicas.
pub fn is_active(pod: &PodSummary) -> bool {
    !is_finished(pod) && !is_deleting(&pod.metadata)
}

/// Whether all containers of the pod have ended and will not restart.
pub fn is_finished(pod: &PodSummary) -> bool {
    matches!(phase(pod), "Succeeded" | "Failed")
}

/// The pod's `Ready` condition.
pub fn ready_condition(pod: &PodSummary) -> Option<&PodCondition> {
    pod.status.as_ref()?.conditions.as_ref()?.iter().find(|condition| condition.type_ == "Ready")
}

/// Whether the pod's `Ready` condition is True.
pub fn is_ready(pod: &PodSummary) -> bool {
    ready_condition(pod).is_some_and(|condition| condition.status == "True")
}

/// When the pod becomes or became available, which means ready for `min_ready_seconds` without interruption. `None` if it is not
/// ready.
pub fn available_at(pod: &PodSummary, min_ready_seconds: i32) -> Option<Timestamp> {
    let condition = ready_condition(pod).filter(|condition| condition.status == "True")?;
    if min_ready_seconds <= 0 {
        return Some(Timestamp::MIN);
    }
    let since = condition.last_transition_time.as_ref()?.0;
    Some(since.saturating_add(jiff::SignedDuration::from_secs(min_ready_seconds.into())).unwrap_or(Timestamp::MAX))
}

/// Whether the pod is available at `now`.
pub fn is_available(pod: &PodSummary, min_ready_seconds: i32, now: Timestamp) -> bool {
    available_at(pod, min_ready_seconds).is_some_and(|at| at <= now)
}
