//! Generates the pod's status. No I/O. Follows the kubelet's `generateAPIPodStatus`, `getPhase` and
//! `pkg/kubelet/status/generate.go`.

use std::{collections::BTreeMap, net::IpAddr};

use k8s_openapi::{
    api::core::v1::{
        ContainerState as ApiState, ContainerStateRunning, ContainerStateTerminated, ContainerStateWaiting,
        ContainerStatus as ApiContainerStatus, ContainerUser as ApiUser, HostIP, LinuxContainerUser, PodIP, PodSpec, PodStatus,
        VolumeMount, VolumeMountStatus,
    },
    apimachinery::pkg::{api::resource::Quantity, apis::meta::v1::Time},
};
use trireme_containers::runtime::{ContainerState, ContainerStatus, ContainerUser, RuntimeFeatures};
use trireme_primitives::pod_resources::pod_requests;

use super::tracked::WaitReason;
use crate::pod::{
    conditions::Conditions,
    model::{
        DeclaredContainer, Role, container_statuses, ephemeral_containers, host_network, init_containers, regular_containers,
    },
    plan::{LOST_EXIT_CODE, PodView, TerminalPhase, is_initialized, is_started, lost_exit_code, restarts, terminal_phase},
    qos::qos_class,
    restart_rules::{self, can_restart_all},
    security::is_recursively_read_only,
    tracked::{Termination, Waiting},
};

const RESTARTING_ALL: &str = "RestartingAllContainers";
const REMOVED_FOR_RESTART: &str = "The container is removed because RestartAllContainers in place";

/// The facts about the node that pods and their statuses depend on.
#[derive(Clone, Debug, Default)]
pub struct NodeFacts {
    pub node_ips: Vec<IpAddr>,
    /// The scheme of container ids: `trireme`, `containerd`, …
    pub runtime_name: String,
    pub features: RuntimeFeatures,
    /// The bytes that are set aside as huge pages, by the size of a page.
    pub huge_pages: BTreeMap<u64, u64>,
}

/// Generates the status. `previous` is the last generated status or the API's. Unchanged conditions keep their transition times
/// from it.
pub fn generate(view: PodView<'_>, node: &NodeFacts, previous: Option<&PodStatus>) -> PodStatus {
    let generator = Generator { view, node, previous };
    let init: Vec<ApiContainerStatus> =
        init_containers(view.pod).iter().map(|declared| generator.init_container(declared)).collect();
    let regular: Vec<ApiContainerStatus> =
        regular_containers(view.pod).iter().map(|declared| generator.container(declared)).collect();
    let ephemeral: Vec<ApiContainerStatus> =
        ephemeral_containers(view.pod).iter().map(|declared| generator.container(declared)).collect();
    let phase = generator.phase(&init, &regular);
    let addresses = generator.addresses();
    let generation = view.pod.metadata.generation;
    let failure = view.tracked.failure.as_ref();
    let api = view.pod.status.as_ref();
    let allocated = view.pod.spec.as_ref().and_then(|spec| spec.resources.as_ref());
    let actual = view.tracked.allocation.in_progress.as_ref().and_then(|resize| resize.actual_of_pod.as_ref());
    PodStatus {
        allocated_resources: view.pod.spec.as_ref().and_then(allocated_requests),
        resources: actual.or(allocated).cloned(),
        conditions: Some(Conditions { view, previous }.generate(phase, &init, &regular)),
        container_statuses: Some(sorted_by_name(regular)),
        ephemeral_container_statuses: (!ephemeral.is_empty()).then(|| sorted_by_name(ephemeral)),
        init_container_statuses: (!init.is_empty()).then_some(init),
        host_ip: node.node_ips.first().map(IpAddr::to_string),
        host_ips: Some(node.node_ips.iter().map(|ip| HostIP { ip: ip.to_string() }).collect()),
        pod_ip: addresses.first().map(ToString::to_string),
        pod_ips: (!addresses.is_empty()).then(|| addresses.iter().map(|ip| PodIP { ip: ip.to_string() }).collect()),
        message: failure.map(|failure| failure.message.clone()).or_else(|| api?.message.clone()),
        reason: failure.map(|failure| failure.reason.to_string()).or_else(|| api?.reason.clone()),
        observed_generation: generation,
        phase: Some(phase.to_owned()),
        qos_class: Some(qos_class(view.pod).as_str().to_owned()),
        start_time: view.tracked.start_time.map(Time),
        ..PodStatus::default()
    }
}

/// The pod-level requests, or else the total of the containers.
fn allocated_requests(spec: &PodSpec) -> Option<BTreeMap<String, Quantity>> {
    if let Some(resources) = &spec.resources {
        return resources.requests.clone();
    }
    let total: BTreeMap<_, _> =
        pod_requests(spec).into_iter().map(|(name, amount)| (name, Quantity(amount.to_string()))).collect();
    (!total.is_empty()).then_some(total)
}

fn sorted_by_name(mut statuses: Vec<ApiContainerStatus>) -> Vec<ApiContainerStatus> {
    statuses.sort_by(|one, other| one.name.cmp(&other.name));
    statuses
}

struct Generator<'a> {
    view: PodView<'a>,
    node: &'a NodeFacts,
    previous: Option<&'a PodStatus>,
}

impl Generator<'_> {
    fn addresses(&self) -> Vec<IpAddr> {
        match self.view.observed.sandboxes.first() {
            Some(_) if host_network(self.view.pod) => self.node.node_ips.clone(),
            Some(sandbox) if !sandbox.addresses.is_empty() => sandbox.addresses.clone(),
            // A stopped sandbox has no address, but the status continues to show the last one.
            _ => {
                let kept = self.previous.and_then(|previous| previous.pod_ips.as_ref());
                kept.into_iter().flatten().filter_map(|ip| ip.ip.parse().ok()).collect()
            }
        }
    }

    /// Init containers run again in a new sandbox. Unless their policy restarts them, they must stay terminated in the status:
    /// the API would refuse it as a whole, and with it the pod's new address.
    fn init_container(&self, declared: &DeclaredContainer<'_>) -> ApiContainerStatus {
        let status = self.container(declared);
        let pod = self.view.pod;
        let has_rule = |code| can_restart_all(pod) || restart_rules::action(&declared.container, code).is_some();
        let is_final = |code| !declared.declared_restart_policy(pod).restarts(code) && !has_rule(code);
        match self.previous_container(declared.name()).filter(|old| exit_code(old).is_some_and(is_final)) {
            Some(old) if exit_code(&status).is_none() => ApiContainerStatus { state: old.state.clone(), ..status },
            _ => status,
        }
    }

    fn container(&self, declared: &DeclaredContainer<'_>) -> ApiContainerStatus {
        let allocated = declared.container.resources.clone().unwrap_or_default();
        let running = self.view.observed.latest(declared.name()).filter(|latest| latest.state == ContainerState::Running);
        let actual = running.and_then(|running| self.view.tracked.allocation.actual(&running.id));
        ApiContainerStatus {
            allocated_resources: allocated.requests.clone(),
            allocated_resources_status: self
                .view
                .tracked
                .device_health
                .get(declared.name())
                .filter(|all| !all.is_empty())
                .cloned(),
            resources: (declared.role != Role::Ephemeral).then(|| actual.cloned().unwrap_or(allocated)),
            stop_signal: declared.container.lifecycle.as_ref().and_then(|lifecycle| lifecycle.stop_signal.clone()),
            volume_mounts: declared.container.volume_mounts.as_ref().map(|all| all.iter().map(|one| self.mount(one)).collect()),
            ..self.latest_instance(declared)
        }
    }

    fn mount(&self, mount: &VolumeMount) -> VolumeMountStatus {
        let read_only = mount.read_only.filter(|is_read_only| *is_read_only);
        let is_recursive = is_recursively_read_only(mount, &self.node.features) == Ok(true);
        VolumeMountStatus {
            name: mount.name.clone(),
            mount_path: mount.mount_path.clone(),
            read_only,
            recursive_read_only: read_only.map(|_| if is_recursive { "Enabled" } else { "Disabled" }.to_owned()),
            ..VolumeMountStatus::default()
        }
    }

    fn latest_instance(&self, declared: &DeclaredContainer<'_>) -> ApiContainerStatus {
        let view = self.view;
        let name = declared.name();
        let image = declared.container.image.clone().unwrap_or_default();
        let old = self.previous_container(name);
        let Some(latest) = view.observed.latest(name) else {
            return self.without_instance(declared, old, image);
        };
        let waiting = view.tracked.containers.get(name).and_then(|tracked| tracked.waiting.as_ref());
        let mut state = self.state(latest);
        let mut last_state =
            view.observed.before_latest(name).map(|before| self.state(before)).or_else(|| old?.last_state.clone());
        let stopping = view.tracked.termination.is_some() || terminal_phase(view).is_some();
        let stays_down = stopping || !restarts(view, declared, latest);
        // The API may take the exit for final, and then refuses the next instance.
        let is_replaced = view.tracked.allocation.restarting.contains(&latest.id);
        let replacement = is_replaced.then(|| Waiting { reason: WaitReason::ContainerCreating, message: String::new() });
        if latest.state != ContainerState::Running
            && !stays_down
            && let Some(waiting) = waiting.or(replacement.as_ref())
        {
            if state.terminated.is_some() {
                last_state = Some(state);
            }
            state = waiting_state(&waiting.reason.to_string(), Some(&waiting.message));
        }
        let running = latest.state == ContainerState::Running;
        let is_started = is_started(view, declared, latest);
        ApiContainerStatus {
            name: name.to_owned(),
            container_id: Some(self.container_id(&latest.id)),
            image: if latest.image.is_empty() { image } else { latest.image.clone() },
            image_id: latest.image_id.clone(),
            ready: match declared.role {
                Role::Init => latest.state == ContainerState::Exited && latest.exit_code == 0,
                Role::Sidecar | Role::Regular => running && is_started && self.probed_ready(declared, &latest.id),
                Role::Ephemeral => false,
            },
            restart_count: i32::try_from(latest.attempt).unwrap_or(i32::MAX),
            started: (declared.role != Role::Ephemeral).then_some(is_started),
            state: Some(state),
            user: latest.user.as_ref().map(api_user),
            last_state: last_state.filter(|state| *state != ApiState::default()),
            ..ApiContainerStatus::default()
        }
    }

    /// The status of a container without an instance in the runtime: not created yet, removed, or lost.
    fn without_instance(
        &self,
        declared: &DeclaredContainer<'_>,
        old: Option<&ApiContainerStatus>,
        image: String,
    ) -> ApiContainerStatus {
        let view = self.view;
        let is_ephemeral = declared.role == Role::Ephemeral;
        let mut status = ApiContainerStatus {
            name: declared.name().to_owned(),
            image,
            started: (!is_ephemeral).then_some(false),
            ..ApiContainerStatus::default()
        };
        let waiting = view.tracked.containers.get(declared.name()).and_then(|tracked| tracked.waiting.as_ref());
        if let Some(removed) = view.tracked.removed(declared.name()) {
            let reason = &waiting.map_or_else(|| RESTARTING_ALL.to_owned(), |own| own.reason.to_string());
            let message = waiting.map_or(REMOVED_FOR_RESTART, |own| &own.message);
            let ended = killed_state(&None, RESTARTING_ALL, REMOVED_FOR_RESTART);
            status.restart_count = i32::try_from(removed.attempt + 1).unwrap_or(i32::MAX);
            status.state =
                Some(if view.tracked.termination.is_some() { ended.clone() } else { waiting_state(reason, Some(message)) });
            status.last_state = Some(ended);
            return status;
        }
        let old_state = old.and_then(|old| old.state.as_ref());
        let is_final = lost_exit_code(view.pod, declared).is_some();
        if let (Some(old), Some(terminated)) = (old, old_state.and_then(|state| state.terminated.as_ref()))
            && (is_final
                || view.tracked.termination.is_some()
                || matches!(declared.role, Role::Init | Role::Ephemeral)
                || terminal_phase(view).is_some())
        {
            status.state = Some(ApiState { terminated: Some(terminated.clone()), ..ApiState::default() });
            status.container_id = old.container_id.clone();
            status.image_id = old.image_id.clone();
            status.restart_count = old.restart_count;
            status.last_state = old.last_state.clone();
            status.ready = declared.role == Role::Init && terminated.exit_code == 0;
            return status;
        }
        if let Some(old) = old {
            status.restart_count = old.restart_count;
            status.last_state = old.last_state.clone();
            if is_final {
                return ApiContainerStatus { state: Some(lost_state(&old.container_id)), ..status };
            }
            if old_state.is_some_and(|state| state.running.is_some()) {
                status.last_state = Some(lost_state(&old.container_id));
                status.restart_count += 1;
            }
        }
        if view.tracked.termination.is_some() && self.should_have_run(declared) {
            status.state = Some(lost_state(&None));
            return status;
        }
        status.state = Some(match waiting {
            Some(waiting) => waiting_state(&waiting.reason.to_string(), Some(&waiting.message)),
            None if !init_containers(view.pod).is_empty() => waiting_state("PodInitializing", None),
            None => waiting_state("ContainerCreating", None),
        });
        status
    }

    /// Whether a container without an instance must have had one when the pod ended. Containers that were never due to start stay
    /// waiting (`TerminatePod` in `pkg/kubelet/status/status_manager.go`).
    fn should_have_run(&self, declared: &DeclaredContainer<'_>) -> bool {
        if declared.role == Role::Ephemeral {
            return false;
        }
        let init = init_containers(self.view.pod);
        match init.iter().position(|other| other.name() == declared.name()) {
            Some(position) => position == 0 || init[position..].iter().any(|other| self.has_run(other)),
            None => {
                // An init container may exit with 0 because of its stop signal, so the status from before the stop decides.
                let mut conditions = self.view.pod.status.iter().flat_map(|status| status.conditions.iter().flatten());
                init.is_empty()
                    || conditions.any(|condition| condition.type_ == "Initialized" && condition.status == "True")
                    || regular_containers(self.view.pod).iter().any(|other| self.has_run(other))
            }
        }
    }

    fn has_run(&self, declared: &DeclaredContainer<'_>) -> bool {
        self.view.observed.latest(declared.name()).is_some() || self.previous_container(declared.name()).is_some_and(shows_a_run)
    }

    fn previous_container(&self, name: &str) -> Option<&ApiContainerStatus> {
        container_statuses(self.previous).find(|status| status.name == name)
    }

    fn container_id(&self, id: &str) -> String {
        format!("{}://{id}", self.node.runtime_name)
    }

    fn probed_ready(&self, declared: &DeclaredContainer<'_>, id: &str) -> bool {
        declared.container.readiness_probe.is_none()
            || self.view.tracked.probe_results.get(id).and_then(|results| results.ready).unwrap_or(false)
    }

    fn state(&self, container: &ContainerStatus) -> ApiState {
        match container.state {
            ContainerState::Running => ApiState {
                running: Some(ContainerStateRunning {
                    started_at: Some(Time(container.started_at.unwrap_or(container.created_at))),
                }),
                ..ApiState::default()
            },
            ContainerState::Exited => ApiState {
                terminated: Some(ContainerStateTerminated {
                    container_id: Some(self.container_id(&container.id)),
                    exit_code: container.exit_code,
                    signal: (container.signal != 0).then_some(container.signal),
                    reason: Some(exit_reason(container)),
                    message: self
                        .view
                        .tracked
                        .termination_messages
                        .get(&container.id)
                        .or(Some(&container.message))
                        .filter(|message| !message.is_empty())
                        .cloned(),
                    started_at: container.started_at.map(Time),
                    finished_at: container.finished_at.map(Time),
                }),
                ..ApiState::default()
            },
            ContainerState::Created => waiting_state("ContainerCreating", None),
            ContainerState::Unknown => lost_state(&Some(self.container_id(&container.id))),
        }
    }

    /// The kubelet's `getPhase`.
    fn phase(&self, init: &[ApiContainerStatus], regular: &[ApiContainerStatus]) -> &'static str {
        let view = self.view;
        let terminal = match (view.tracked.failure.is_some(), terminal_phase(view)) {
            (true, _) | (false, Some(TerminalPhase::Failed)) => Some("Failed"),
            (false, Some(TerminalPhase::Succeeded)) => Some("Succeeded"),
            (false, None) => None,
        };
        match terminal {
            Some(phase) if view.observed.running().next().is_none() => return phase,
            // Controllers assume that a pod in a final phase uses nothing, so the phase is only final after the last container
            // has ended.
            Some(_) => return self.previous_phase(),
            None => {}
        }
        if view.tracked.termination == Some(Termination::Stopped) {
            let clean = regular.iter().all(|status| exit_code(status) == Some(0));
            return if clean { "Succeeded" } else { "Failed" };
        }
        let initializing = !init.is_empty() && !is_initialized(view) && view.tracked.termination.is_none();
        if initializing || regular.iter().any(has_never_run) { "Pending" } else { "Running" }
    }

    fn previous_phase(&self) -> &'static str {
        match self.previous.and_then(|previous| previous.phase.as_deref()) {
            Some("Succeeded") => "Succeeded",
            Some("Failed") => "Failed",
            Some("Pending") => "Pending",
            _ => "Running",
        }
    }
}

fn has_never_run(status: &ApiContainerStatus) -> bool {
    status.state.as_ref().is_none_or(|state| state.waiting.is_some())
        && status.last_state.as_ref().is_none_or(|state| state.terminated.is_none())
}

fn shows_a_run(status: &ApiContainerStatus) -> bool {
    status.state.as_ref().is_some_and(|state| state.waiting.is_none())
        || status.last_state.as_ref().is_some_and(|state| state.terminated.is_some())
}

fn api_user(user: &ContainerUser) -> ApiUser {
    let groups = Some(user.groups.iter().copied().map(i64::from).collect());
    ApiUser { linux: Some(LinuxContainerUser { uid: user.user.into(), gid: user.group.into(), supplemental_groups: groups }) }
}

fn waiting_state(reason: &str, message: Option<&str>) -> ApiState {
    ApiState {
        waiting: Some(ContainerStateWaiting {
            reason: Some(reason.to_owned()),
            message: message.filter(|message| !message.is_empty()).map(ToOwned::to_owned),
        }),
        ..ApiState::default()
    }
}

fn lost_state(id: &Option<String>) -> ApiState {
    killed_state(id, "ContainerStatusUnknown", "The container could not be located when the pod was terminated")
}

fn killed_state(id: &Option<String>, reason: &str, message: &str) -> ApiState {
    ApiState {
        terminated: Some(ContainerStateTerminated {
            container_id: id.clone(),
            exit_code: LOST_EXIT_CODE,
            reason: Some(reason.to_owned()),
            message: Some(message.to_owned()),
            ..ContainerStateTerminated::default()
        }),
        ..ApiState::default()
    }
}

fn exit_code(status: &ApiContainerStatus) -> Option<i32> {
    Some(status.state.as_ref()?.terminated.as_ref()?.exit_code)
}

fn exit_reason(container: &ContainerStatus) -> String {
    if !container.reason.is_empty() {
        return container.reason.clone();
    }
    if container.exit_code == 0 { "Completed" } else { "Error" }.to_owned()
}

#[cfg(test)]
#[path = "status_tests.rs"]
mod tests;
