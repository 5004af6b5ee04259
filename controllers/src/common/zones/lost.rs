//! The marks of a pod whose machine is lost, and of its replacement. The lost pod stays until its replacement is available.

use trireme_controlloop::meta::annotation;
use trireme_placement::pod_summary::PodSummary;
use trireme_primitives::zones::{LOST_CONDITION, NO_PREEMPTION};

/// Whether the pod is being replaced. Its owner no longer counts it, and it gets traffic only if its Service has no other pod.
pub fn is_lost(pod: &PodSummary) -> bool {
    let mut conditions = pod.status.iter().flat_map(|status| status.conditions.iter().flatten());
    conditions.any(|condition| condition.type_ == LOST_CONDITION && condition.status == "True")
}

/// The value of the annotation on a replacement. With another value, the annotation is a user's, and stays.
pub const REPLACES_LOST_POD: &str = "replaces-lost-pod";

/// Whether the pod is a replacement that waits for free room, instead of preempting other pods.
pub fn is_kept_from_preempting(pod: &PodSummary) -> bool {
    let is_bound = pod.spec.as_ref().is_some_and(|spec| spec.node_name.as_ref().is_some_and(|node| !node.is_empty()));
    !is_bound && annotation(&pod.metadata, NO_PREEMPTION) == Some(REPLACES_LOST_POD)
}
