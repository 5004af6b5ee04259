//! Decides the next steps for a pod from its spec, the runtime's state, the worker's own state and the time. No I/O. Follows the
//! kubelet's `computePodActions`, `computeInitContainerActions` and `doBackOff`.

use std::time::Duration;

use jiff::Timestamp;
use k8s_openapi::api::core::v1::Pod;
use trireme_containers::runtime::{ContainerState, ContainerStatus, SandboxState};

use crate::pod::{
    deadline,
    model::{
        DeclaredContainer, RestartPolicy, Role, all_containers, container_statuses, ephemeral_containers, init_containers,
        regular_containers,
    },
    observed::ObservedPod,
    restart_rules,
    tracked::{PodFailure, TrackedPod},
};

/// The exit code of a container that the runtime has lost.
pub const LOST_EXIT_CODE: i32 = 137;

/// The state of a pod that decisions depend on.
#[derive(Clone, Copy, Debug)]
pub struct PodView<'a> {
    pub pod: &'a Pod,
    pub observed: &'a ObservedPod,
    pub tracked: &'a TrackedPod,
    pub now: Timestamp,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum PodAction {
    /// Ends what is left of a dead sandbox, and frees its address and ports.
    StopSandbox {
        id: String,
    },
    /// Unlike in Kubernetes' kubelet, the volumes are not mounted yet. [`PodAction::StartContainer`] mounts them.
    RunSandbox {
        attempt: u32,
    },
    StartContainer {
        name: String,
        attempt: u32,
        exited_at: Option<Timestamp>,
    },
    /// The container must wait before its restart.
    BackOff {
        name: String,
        delay: Duration,
    },
    KillContainer {
        id: String,
        message: String,
        grace_seconds: Option<i64>,
    },
    /// Removes an old instance, or one that was created and may still start.
    RemoveContainer {
        id: String,
    },
    /// Stops and removes all containers, so that they start again.
    RestartAll,
    /// Removes a dead sandbox without containers.
    RemoveSandbox {
        id: String,
    },
}

/// The phase of a pod whose containers have all ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TerminalPhase {
    Succeeded,
    Failed,
}

/// The decision about a pod.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Decision {
    /// Do these steps, and decide again at the latest at the given time.
    Continue { steps: Vec<PodAction>, wake_at: Option<Timestamp> },
    /// Stop the pod. `failure` is set only if this decision fails the pod, at its deadline. An earlier failure, such as a
    /// rejection or an eviction, is already in `TrackedPod::failure`.
    Terminate { failure: Option<PodFailure> },
}

pub fn decide(view: PodView<'_>) -> Decision {
    if view.tracked.failure.is_some() || view.pod.metadata.deletion_timestamp.is_some() || terminal_phase(view).is_some() {
        return Decision::Terminate { failure: None };
    }
    let deadline = deadline::active_deadline(view.pod, view.tracked.start_time);
    if deadline.is_some_and(|deadline| deadline <= view.now) {
        let message = "Pod was active on the node longer than the specified deadline".to_owned();
        return Decision::Terminate { failure: Some(PodFailure { reason: "DeadlineExceeded".into(), message }) };
    }
    if must_restart_all(view) {
        return Decision::Continue { steps: vec![PodAction::RestartAll], wake_at: deadline };
    }
    let mut planner = Planner { view, steps: Vec::new(), wake_at: deadline };
    planner.plan_sandbox_and_containers();
    planner.remove_old_instances();
    Decision::Continue { steps: planner.steps, wake_at: planner.wake_at }
}

/// The final phase, if the pod's containers have ended and will not be restarted.
pub fn terminal_phase(view: PodView<'_>) -> Option<TerminalPhase> {
    let pod = view.pod;
    let phase = pod.status.as_ref().and_then(|status| status.phase.as_deref());
    match phase {
        Some("Succeeded") => return Some(TerminalPhase::Succeeded),
        Some("Failed") => return Some(TerminalPhase::Failed),
        _ if must_restart_all(view) => return None,
        _ => {}
    }

    let failed_init = init_containers(pod)
        .iter()
        .any(|declared| declared.role == Role::Init && final_exit_code(view, declared).is_some_and(|code| code != 0));
    if failed_init {
        return Some(TerminalPhase::Failed);
    }
    let codes: Option<Vec<i32>> = regular_containers(pod).iter().map(|declared| final_exit_code(view, declared)).collect();
    let codes = codes.filter(|codes| !codes.is_empty())?;
    Some(if codes.iter().all(|code| *code == 0) { TerminalPhase::Succeeded } else { TerminalPhase::Failed })
}

/// Whether a container has exited with a code for which its rule says `RestartAllContainers`.
pub fn must_restart_all(view: PodView<'_>) -> bool {
    view.tracked.termination.is_none() && restart_rules::triggers(view.pod, view.observed).next().is_some()
}

/// The exit code of a container that has ended and does not run again.
fn final_exit_code(view: PodView<'_>, declared: &DeclaredContainer<'_>) -> Option<i32> {
    let Some(latest) = view.observed.latest(declared.name()) else { return lost_exit_code(view.pod, declared) };
    match latest.state {
        ContainerState::Exited => (!restarts(view, declared, latest)).then_some(latest.exit_code),
        ContainerState::Unknown => (!restarts_after(view.pod, declared, LOST_EXIT_CODE)).then_some(LOST_EXIT_CODE),
        ContainerState::Created | ContainerState::Running => None,
    }
}

/// Whether an instance that has exited gets a successor.
pub fn restarts(view: PodView<'_>, declared: &DeclaredContainer<'_>, container: &ContainerStatus) -> bool {
    let was_stopped = view.tracked.allocation.restarting.contains(&container.id);
    restarts_after(view.pod, declared, container.exit_code)
        || was_stopped && (declared.restart_policy(view.pod) != RestartPolicy::Never || has_old_image(view, declared, container))
}

/// Whether the container's rules, or else its policy, restart it after this exit code.
fn restarts_after(pod: &Pod, declared: &DeclaredContainer<'_>, exit_code: i32) -> bool {
    let has_done_its_work = declared.role == Role::Init && exit_code == 0;
    let has_rule = restart_rules::action(&declared.container, exit_code).is_some();
    declared.restart_policy(pod).restarts(exit_code) || has_rule && !has_done_its_work
}

/// Whether the image in the spec has changed since the instance was started.
fn has_old_image(view: PodView<'_>, declared: &DeclaredContainer<'_>, container: &ContainerStatus) -> bool {
    let started_with = view.tracked.containers.get(declared.name()).and_then(|tracked| tracked.images.get(&container.id));
    // The runtime knows the image of an instance that an earlier agent has started.
    let started_with = started_with.or(Some(&container.image).filter(|image| !image.is_empty()));
    started_with.is_some_and(|image| Some(image) != declared.container.image.as_ref())
}

/// The exit code of a container that only the pod's status knows, if its restart policy forbids a second run.
pub fn lost_exit_code(pod: &Pod, declared: &DeclaredContainer<'_>) -> Option<i32> {
    // The API's status may not know yet that the container was removed for a restart.
    if declared.role != Role::Ephemeral && restart_rules::can_restart_all(pod) {
        return None;
    }
    let state = container_statuses(pod.status.as_ref()).find(|status| status.name == declared.name())?.state.as_ref()?;
    let code = state.terminated.as_ref().map(|ended| ended.exit_code).or(state.running.as_ref().map(|_| LOST_EXIT_CODE))?;
    (!restarts_after(pod, declared, code)).then_some(code)
}

/// Whether the init containers are done. This is also true if a regular container was created in this sandbox.
pub fn is_initialized(view: PodView<'_>) -> bool {
    let Some(sandbox) = view.observed.sandboxes.first() else { return false };
    let init = init_containers(view.pod);
    let all_done = init.iter().all(|declared| match view.observed.latest_in(&sandbox.id, declared.name()) {
        None => false,
        Some(container) => match declared.role {
            Role::Sidecar => container.state == ContainerState::Running && is_started(view, declared, container),
            _ => container.state == ContainerState::Exited && container.exit_code == 0 && !restarts(view, declared, container),
        },
    });
    all_done
        || regular_containers(view.pod).iter().any(|declared| view.observed.latest_in(&sandbox.id, declared.name()).is_some())
}

/// Whether a container runs and its startup probe, if any, has succeeded.
pub fn is_started(view: PodView<'_>, declared: &DeclaredContainer<'_>, container: &ContainerStatus) -> bool {
    container.state == ContainerState::Running
        && (declared.container.startup_probe.is_none()
            || view.tracked.probe_results.get(&container.id).and_then(|results| results.started) == Some(true))
}

/// The attempt number of a container's next instance.
pub fn next_attempt(view: PodView<'_>, name: &str) -> u32 {
    match view.observed.latest(name).or(view.tracked.removed(name)) {
        Some(latest) => latest.attempt + 1,
        None => lost_restarts(view.pod, name),
    }
}

/// The number of restarts in the pod's status, for a container that the runtime has lost (after a reboot, for example).
fn lost_restarts(pod: &Pod, name: &str) -> u32 {
    let known = container_statuses(pod.status.as_ref()).find(|status| status.name == name);
    known.map_or(0, |status| {
        let restarts = u32::try_from(status.restart_count).unwrap_or(0);
        restarts + u32::from(status.container_id.as_ref().is_some_and(|id| !id.is_empty()))
    })
}

struct Planner<'a> {
    view: PodView<'a>,
    steps: Vec<PodAction>,
    wake_at: Option<Timestamp>,
}

impl Planner<'_> {
    fn plan_sandbox_and_containers(&mut self) {
        let view = self.view;
        let Some(sandbox) = view.observed.ready_sandbox() else {
            self.replace_sandbox();
            return;
        };
        // They may help to find out why an init container does not end.
        for declared in &ephemeral_containers(view.pod) {
            self.start_ephemeral(declared);
        }
        if is_initialized(view) {
            for declared in init_containers(view.pod).iter().filter(|declared| declared.role == Role::Sidecar) {
                self.keep_running(declared, &sandbox.id);
            }
            for declared in &regular_containers(view.pod) {
                self.keep_running(declared, &sandbox.id);
            }
            return;
        }
        for declared in &init_containers(view.pod) {
            let done = match view.observed.latest_in(&sandbox.id, declared.name()) {
                Some(container) if container.state == ContainerState::Exited && declared.role == Role::Init => {
                    container.exit_code == 0 && !restarts(view, declared, container)
                }
                Some(container) => declared.role == Role::Sidecar && is_started(view, declared, container),
                None => false,
            };
            self.keep_running(declared, &sandbox.id);
            if !done {
                return;
            }
        }
        for declared in &regular_containers(view.pod) {
            self.keep_running(declared, &sandbox.id);
        }
    }

    /// Creates a sandbox for a pod that has none or only dead ones.
    fn replace_sandbox(&mut self) {
        let view = self.view;
        let was_running = !view.observed.containers.is_empty();
        let stays_down = was_running && !all_containers(view.pod).iter().any(|declared| can_restart(view.pod, declared));
        for sandbox in &view.observed.sandboxes {
            let alive = view.observed.running().any(|container| container.sandbox_id == sandbox.id);
            // The new sandbox needs the host ports of the old one, and perhaps its address.
            if alive || !stays_down {
                self.steps.push(PodAction::StopSandbox { id: sandbox.id.clone() });
            }
        }
        if stays_down {
            return;
        }
        let attempt = view.observed.sandboxes.first().map_or(0, |sandbox| sandbox.attempt + 1);
        self.steps.push(PodAction::RunSandbox { attempt });
    }

    /// Starts the container if it should run and does not, and kills it if it runs and should not.
    fn keep_running(&mut self, declared: &DeclaredContainer<'_>, sandbox: &str) {
        let view = self.view;
        let name = declared.name();
        let latest = view.observed.latest(name);
        let here = latest.filter(|container| container.sandbox_id == sandbox);
        match here.map(|container| (container.state, container)) {
            Some((ContainerState::Running, container)) => self.kill_if_unhealthy_or_changed(declared, container),
            Some((ContainerState::Exited, container)) => {
                if restarts(view, declared, container) {
                    self.restart(name, container);
                }
            }
            Some((ContainerState::Unknown, _)) if final_exit_code(view, declared).is_some() => {}
            Some((ContainerState::Created | ContainerState::Unknown, container)) => {
                // The container was created and never started, or its state is unknown. An earlier agent may have requested a
                // start that happens only now. So this instance must be removed first, or two would run.
                self.restart(name, container);
            }
            None => {
                if declared.role != Role::Regular || final_exit_code(view, declared).is_none() {
                    self.start(name, None);
                }
            }
        }
    }

    fn start_ephemeral(&mut self, declared: &DeclaredContainer<'_>) {
        match self.view.observed.latest(declared.name()) {
            None if lost_exit_code(self.view.pod, declared).is_none() => self.start(declared.name(), None),
            Some(container) if container.state == ContainerState::Created => self.restart(declared.name(), container),
            // It is not restarted, not even in a new sandbox.
            _ => {}
        }
    }

    fn kill_if_unhealthy_or_changed(&mut self, declared: &DeclaredContainer<'_>, container: &ContainerStatus) {
        let view = self.view;
        let name = declared.name();
        let probe_failure = view.tracked.probe_results.get(&container.id).and_then(|results| results.failure.as_ref());
        let (message, grace_seconds) = match (probe_failure, declared.role) {
            (Some(failure), _) => (failure.message.clone(), failure.grace_seconds),
            _ if !has_old_image(view, declared, container) => return,
            (None, Role::Regular) => (format!("Container {name} definition changed, will be restarted"), None),
            (None, Role::Sidecar) => (format!("Init container {name} definition changed"), None),
            // An init container gets its new image with its next attempt.
            (None, Role::Init | Role::Ephemeral) => return,
        };
        self.steps.push(PodAction::KillContainer { id: container.id.clone(), message, grace_seconds });
    }

    fn restart(&mut self, name: &str, container: &ContainerStatus) {
        let view = self.view;
        let ended = container.finished_at.unwrap_or(container.created_at);
        let backoff = view.tracked.containers.get(name).map(|tracked| tracked.restarts).unwrap_or_default();
        match backoff.waiting(ended, view.now) {
            Some((until, delay)) => {
                self.wake_by(until);
                self.steps.push(PodAction::BackOff { name: name.to_owned(), delay });
            }
            None => {
                if container.state != ContainerState::Exited {
                    self.steps.push(PodAction::RemoveContainer { id: container.id.clone() });
                }
                self.start(name, Some(ended));
            }
        }
    }

    fn start(&mut self, name: &str, exited_at: Option<Timestamp>) {
        let attempt = next_attempt(self.view, name);
        self.steps.push(PodAction::StartContainer { name: name.to_owned(), attempt, exited_at });
    }

    fn wake_by(&mut self, at: Timestamp) {
        self.wake_at = Some(self.wake_at.map_or(at, |earlier| earlier.min(at)));
    }

    /// Removes all but the newest two instances of each container: the running one, and the one that `--previous` shows. Kills
    /// older instances that still run. Removes old dead sandboxes without containers.
    fn remove_old_instances(&mut self) {
        let ObservedPod { containers, sandboxes } = self.view.observed;
        for (index, container) in containers.iter().enumerate() {
            let newer = containers[..index].iter().filter(|other| other.name == container.name).count();
            if newer >= 1 && container.state == ContainerState::Running {
                self.steps.push(PodAction::KillContainer {
                    id: container.id.clone(),
                    message: format!("Container {} has a newer instance, will be stopped", container.name),
                    grace_seconds: None,
                });
            } else if newer >= 2 {
                self.steps.push(PodAction::RemoveContainer { id: container.id.clone() });
            }
        }
        for sandbox in sandboxes.iter().skip(1).filter(|sandbox| sandbox.state == SandboxState::NotReady) {
            if !containers.iter().any(|container| container.sandbox_id == sandbox.id) {
                self.steps.push(PodAction::RemoveSandbox { id: sandbox.id.clone() });
            }
        }
    }
}

fn can_restart(pod: &Pod, declared: &DeclaredContainer<'_>) -> bool {
    let has_rules = declared.container.restart_policy_rules.iter().flatten().next().is_some();
    declared.role != Role::Sidecar && (has_rules || declared.restart_policy(pod) != RestartPolicy::Never)
}

#[cfg(test)]
#[path = "plan_tests.rs"]
mod tests;
