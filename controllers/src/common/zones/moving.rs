//! The mark of a pod that moves to another zone. Its owner starts a new pod while it still runs, and it is evicted afterwards.

use trireme_controlloop::meta::{annotation, uid};
use trireme_placement::pod_summary::PodSummary;

/// The value is the step and the pod's UID. So the annotation means nothing in a template, or in a copy of the pod.
pub const MOVING: &str = "trireme.io/moving";

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum MoveStep {
    /// It serves, but its owner no longer counts it.
    Replacing,
    /// Its replacement is ready, and it gets no new connections.
    Draining,
}

impl MoveStep {
    pub fn of(pod: &PodSummary) -> Option<MoveStep> {
        let value = annotation(&pod.metadata, MOVING)?;
        [MoveStep::Replacing, MoveStep::Draining].into_iter().find(|step| step.mark(pod) == value)
    }

    pub fn mark(self, pod: &PodSummary) -> String {
        let step = match self {
            MoveStep::Replacing => "replacing",
            MoveStep::Draining => "draining",
        };
        format!("{step}/{}", uid(&pod.metadata))
    }
}

pub fn is_draining(pod: &PodSummary) -> bool {
    MoveStep::of(pod) == Some(MoveStep::Draining)
}
