//! Generates the conditions in a pod's status. No I/O.

use k8s_openapi::{
    api::core::v1::{ContainerStatus, PodCondition, PodStatus},
    apimachinery::pkg::apis::meta::v1::Time,
};
use trireme_containers::runtime::SandboxState;

use crate::pod::{
    model::{DeclaredContainer, Role, host_network, init_containers, regular_containers},
    plan::{PodView, is_initialized, must_restart_all},
    restart_rules::can_restart_all,
    tracked::TrackedPod,
};

pub const RESIZE_PENDING: &str = "PodResizePending";
pub const RESIZE_IN_PROGRESS: &str = "PodResizeInProgress";

pub struct Conditions<'a> {
    pub view: PodView<'a>,
    pub previous: Option<&'a PodStatus>,
}

impl Conditions<'_> {
    pub fn generate(&self, phase: &str, init: &[ContainerStatus], regular: &[ContainerStatus]) -> Vec<PodCondition> {
        let view = self.view;
        let sandbox_ready = view.observed.sandboxes.first().is_some_and(|sandbox| {
            sandbox.state == SandboxState::Ready && (host_network(view.pod) || !sandbox.addresses.is_empty())
        });
        let containers_ready = self.containers_ready(phase, init, regular);
        let all = [
            condition("PodReadyToStartContainers", sandbox_ready),
            self.initialized_condition(phase, init),
            self.ready(&containers_ready),
            containers_ready,
            condition("PodScheduled", true),
        ];
        let all = all.into_iter().chain(self.all_containers_restarting(phase)).chain(temporary_conditions(view.tracked));
        all.map(|condition| self.with_times(condition)).collect()
    }

    fn all_containers_restarting(&self, phase: &str) -> Option<PodCondition> {
        let (holds, reason) = match phase {
            _ if !can_restart_all(self.view.pod) => return None,
            "Succeeded" => (false, Some("PodCompleted")),
            "Failed" => (false, Some("PodFailed")),
            _ if must_restart_all(self.view) => (true, Some("RestartAllContainersStarted")),
            _ => (false, None),
        };
        Some(PodCondition {
            reason: reason.map(str::to_owned),
            message: holds.then(|| "container exited with restart policy rule".to_owned()),
            ..condition("AllContainersRestarting", holds)
        })
    }

    /// A pod stays initialized while its init containers run again.
    fn was_initialized(&self) -> bool {
        let mut previous = self.previous.iter().flat_map(|previous| previous.conditions.iter().flatten());
        previous.any(|condition| condition.type_ == "Initialized" && condition.status == "True")
    }

    fn initialized_condition(&self, phase: &str, init: &[ContainerStatus]) -> PodCondition {
        if phase == "Succeeded" {
            return PodCondition { reason: Some("PodCompleted".to_owned()), ..condition("Initialized", true) };
        }
        let anything_ran =
            regular_containers(self.view.pod).iter().any(|declared| self.view.observed.latest(declared.name()).is_some());
        let is_stopping = anything_ran && self.view.tracked.termination.is_some();
        if init.is_empty() || is_initialized(self.view) || is_stopping || self.was_initialized() {
            return condition("Initialized", true);
        }
        let all_declared = init_containers(self.view.pod);
        let is_done = |(declared, status): &(&DeclaredContainer<'_>, &ContainerStatus)| match declared.role {
            Role::Sidecar => status.started == Some(true),
            Role::Init | Role::Regular | Role::Ephemeral => status.ready,
        };
        let incomplete = all_declared.iter().zip(init).filter(|container| !is_done(container));
        let names: Vec<&str> = incomplete.map(|(_, status)| status.name.as_str()).collect();
        PodCondition {
            reason: Some("ContainersNotInitialized".to_owned()),
            message: Some(format!("containers with incomplete status: [{}]", names.join(" "))),
            ..condition("Initialized", false)
        }
    }

    fn containers_ready(&self, phase: &str, init: &[ContainerStatus], regular: &[ContainerStatus]) -> PodCondition {
        match phase {
            "Succeeded" => return containers_not_ready("PodCompleted", None),
            "Failed" => return containers_not_ready("PodFailed", None),
            _ => {}
        }
        let all_declared = init_containers(self.view.pod);
        let sidecars =
            all_declared.iter().zip(init).filter(|(declared, _)| declared.role == Role::Sidecar).map(|(_, status)| status);
        let unready: Vec<&str> =
            sidecars.chain(regular).filter(|status| !status.ready).map(|status| status.name.as_str()).collect();
        if unready.is_empty() {
            return condition("ContainersReady", true);
        }
        containers_not_ready("ContainersNotReady", Some(format!("containers with unready status: [{}]", unready.join(" "))))
    }

    fn ready(&self, containers_ready: &PodCondition) -> PodCondition {
        if containers_ready.status != "True" {
            return PodCondition { type_: "Ready".to_owned(), ..containers_ready.clone() };
        }
        let gates = self.view.pod.spec.as_ref().and_then(|spec| spec.readiness_gates.as_deref()).unwrap_or_default();
        let conditions = self.view.pod.status.as_ref().and_then(|status| status.conditions.as_deref()).unwrap_or_default();
        let unmet: Vec<String> = gates
            .iter()
            .filter_map(|gate| {
                let kind = &gate.condition_type;
                match conditions.iter().find(|condition| condition.type_ == *kind) {
                    None => Some(format!("corresponding condition of pod readiness gate {kind:?} does not exist.")),
                    Some(condition) if condition.status != "True" => {
                        Some(format!("the status of pod readiness gate {kind:?} is not \"True\", but {}", condition.status))
                    }
                    Some(_) => None,
                }
            })
            .collect();
        if unmet.is_empty() {
            return condition("Ready", true);
        }
        PodCondition {
            reason: Some("ReadinessGatesNotReady".to_owned()),
            message: Some(unmet.join(", ")),
            ..condition("Ready", false)
        }
    }

    fn with_times(&self, mut condition: PodCondition) -> PodCondition {
        let previous = self.previous.and_then(|previous| previous.conditions.as_deref()).unwrap_or_default();
        let same = previous.iter().find(|old| old.type_ == condition.type_ && old.status == condition.status);
        condition.last_transition_time = same.and_then(|old| old.last_transition_time.clone()).or(Some(Time(self.view.now)));
        condition.observed_generation = condition.observed_generation.or(self.view.pod.metadata.generation);
        condition
    }
}

fn containers_not_ready(reason: &str, message: Option<String>) -> PodCondition {
    PodCondition { reason: Some(reason.to_owned()), message, ..condition("ContainersReady", false) }
}

fn condition(kind: &str, holds: bool) -> PodCondition {
    let status = if holds { "True" } else { "False" };
    PodCondition { type_: kind.to_owned(), status: status.to_owned(), ..PodCondition::default() }
}

/// The conditions that a pod only has while they are true.
fn temporary_conditions(tracked: &TrackedPod) -> Vec<PodCondition> {
    if tracked.termination.is_some() {
        return tracked
            .disruption
            .iter()
            .map(|message| true_condition("DisruptionTarget", "TerminationByKubelet", Some(message)))
            .collect();
    }
    let pending =
        tracked.allocation.pending.iter().map(|resize| true_condition(RESIZE_PENDING, resize.reason, Some(&resize.message)));
    let in_progress = tracked.allocation.in_progress.iter().map(|resize| PodCondition {
        observed_generation: resize.generation,
        ..true_condition(RESIZE_IN_PROGRESS, "Error", resize.error.as_ref())
    });
    pending.chain(in_progress).collect()
}

/// The condition has its reason only if it has a message.
fn true_condition(kind: &str, reason: &str, message: Option<&String>) -> PodCondition {
    PodCondition { reason: message.map(|_| reason.to_owned()), message: message.cloned(), ..condition(kind, true) }
}
