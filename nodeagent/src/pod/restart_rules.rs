//! `restartPolicyRules` (KEP-5307), with the action `RestartAllContainers` (KEP-5532). No I/O.

use k8s_openapi::api::core::v1::{Container, Pod};
use trireme_containers::runtime::{ContainerState, ContainerStatus};

use crate::pod::{model::spec, observed::ObservedPod};

const RESTART_ALL: &str = "RestartAllContainers";

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Action {
    Restart,
    RestartAllContainers,
}

/// The action of the container's first rule that matches the exit code.
pub fn action(container: &Container, exit_code: i32) -> Option<Action> {
    let rule = container.restart_policy_rules.iter().flatten().find(|rule| {
        let Some(codes) = &rule.exit_codes else { return false };
        let is_listed = codes.values.iter().flatten().any(|code| *code == exit_code);
        codes.operator == if is_listed { "In" } else { "NotIn" }
    })?;
    Some(if rule.action == RESTART_ALL { Action::RestartAllContainers } else { Action::Restart })
}

/// Whether a rule of the pod has the action `RestartAllContainers`. Then every container may run again.
pub fn can_restart_all(pod: &Pod) -> bool {
    let spec = spec(pod);
    let containers = spec.init_containers.iter().flatten().chain(&spec.containers);
    let mut rules = containers.flat_map(|container| container.restart_policy_rules.iter().flatten());
    rules.any(|rule| rule.action == RESTART_ALL)
}

/// The instances whose exit asks for a restart of all containers.
pub fn triggers<'a>(pod: &'a Pod, observed: &'a ObservedPod) -> impl Iterator<Item = &'a ContainerStatus> {
    let containers = pod.spec.iter().flat_map(|spec| spec.init_containers.iter().flatten().chain(&spec.containers));
    containers.filter_map(|container| {
        let latest = observed.latest(&container.name).filter(|latest| latest.state == ContainerState::Exited)?;
        (action(container, latest.exit_code) == Some(Action::RestartAllContainers)).then_some(latest)
    })
}
