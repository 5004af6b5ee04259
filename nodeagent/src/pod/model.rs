//! Accessors for a Pod's spec that several modules need.

use std::{borrow::Cow, sync::Arc};

use k8s_openapi::api::core::v1::{Container, ContainerStatus, EphemeralContainer, Pod, PodSpec, PodStatus};
use trireme_containers::runtime::PodIdentity;
use trireme_primitives::quantity::Quantity;

use super::ephemeral;

/// When a container is restarted after its exit.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RestartPolicy {
    Always,
    OnFailure,
    Never,
}

impl RestartPolicy {
    fn parse(text: Option<&str>) -> Option<Self> {
        match text? {
            "Always" => Some(Self::Always),
            "OnFailure" => Some(Self::OnFailure),
            "Never" => Some(Self::Never),
            _ => None,
        }
    }

    /// Whether a container with this exit code is restarted.
    pub fn restarts(self, exit_code: i32) -> bool {
        match self {
            Self::Always => true,
            Self::OnFailure => exit_code != 0,
            Self::Never => false,
        }
    }
}

/// The role of a container in its pod.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Role {
    /// Must exit with 0 before the next container starts.
    Init,
    /// An init container with `restartPolicy: Always` (KEP-753). It runs next to the regular containers.
    Sidecar,
    Regular,
    /// Was added to the running pod, for debugging. It is never restarted, and neither the pod's phase nor its readiness depends
    /// on it.
    Ephemeral,
}

/// A container in the pod's spec. The runtime may have several instances of it.
#[derive(Clone, Debug)]
pub struct DeclaredContainer<'a> {
    pub role: Role,
    pub container: Cow<'a, Container>,
}

impl DeclaredContainer<'_> {
    pub fn name(&self) -> &str {
        &self.container.name
    }

    /// The container's own restart policy, or else the pod's.
    pub fn restart_policy(&self, pod: &Pod) -> RestartPolicy {
        let own = RestartPolicy::parse(self.container.restart_policy.as_deref());
        match (own, self.role) {
            (_, Role::Ephemeral) => RestartPolicy::Never,
            (Some(policy), _) => policy,
            // With `Always`, an init container is only restarted after a failure, as it must end.
            (None, Role::Init) if restart_policy(pod) == RestartPolicy::Always => RestartPolicy::OnFailure,
            (None, _) => restart_policy(pod),
        }
    }

    /// The policy by which the API decides whether a terminated container may be reported as running again.
    pub fn declared_restart_policy(&self, pod: &Pod) -> RestartPolicy {
        RestartPolicy::parse(self.container.restart_policy.as_deref()).unwrap_or_else(|| restart_policy(pod))
    }
}

/// A copy to keep for long. The original's lists have spare capacity for several large elements, and a clone's lists have none.
pub fn compact<T: Clone>(object: &T) -> Arc<T> {
    Arc::new(object.clone())
}

pub fn restart_policy(pod: &Pod) -> RestartPolicy {
    pod.spec.as_ref().and_then(|spec| RestartPolicy::parse(spec.restart_policy.as_deref())).unwrap_or(RestartPolicy::Always)
}

/// The init containers and sidecars, in order.
pub fn init_containers(pod: &Pod) -> Vec<DeclaredContainer<'_>> {
    let containers = pod.spec.as_ref().and_then(|spec| spec.init_containers.as_deref()).unwrap_or_default();
    containers
        .iter()
        .map(|container| DeclaredContainer { role: init_role(container), container: Cow::Borrowed(container) })
        .collect()
}

fn init_role(container: &Container) -> Role {
    match container.restart_policy.as_deref() {
        Some("Always") => Role::Sidecar,
        _ => Role::Init,
    }
}

pub fn regular_containers(pod: &Pod) -> Vec<DeclaredContainer<'_>> {
    let containers = pod.spec.as_ref().map(|spec| spec.containers.as_slice()).unwrap_or_default();
    containers.iter().map(|container| DeclaredContainer { role: Role::Regular, container: Cow::Borrowed(container) }).collect()
}

pub fn ephemeral_containers(pod: &Pod) -> Vec<DeclaredContainer<'_>> {
    let declared =
        |container| DeclaredContainer { role: Role::Ephemeral, container: Cow::Owned(ephemeral::to_container(container)) };
    ephemeral_specs(pod).iter().map(declared).collect()
}

/// All containers: the init containers first, the ephemeral ones last.
pub fn all_containers(pod: &Pod) -> Vec<DeclaredContainer<'_>> {
    let mut all_declared = init_containers(pod);
    all_declared.extend(regular_containers(pod));
    all_declared.extend(ephemeral_containers(pod));
    all_declared
}

/// The TCP ports that the containers declare.
pub fn tcp_ports(pod: &Pod) -> Vec<u16> {
    let all_declared = all_containers(pod);
    let ports = all_declared.iter().flat_map(|declared| declared.container.ports.iter().flatten());
    let ports = ports.filter(|port| port.protocol.as_deref().is_none_or(|protocol| protocol == "TCP"));
    ports.filter_map(|port| u16::try_from(port.container_port).ok()).collect()
}

/// The container whose processes an ephemeral container sees.
pub fn target_container<'a>(pod: &'a Pod, ephemeral: &str) -> Option<&'a str> {
    let container = ephemeral_specs(pod).iter().find(|container| container.name == ephemeral)?;
    container.target_container_name.as_deref().filter(|name| !name.is_empty())
}

fn ephemeral_specs(pod: &Pod) -> &[EphemeralContainer] {
    pod.spec.as_ref().and_then(|spec| spec.ephemeral_containers.as_deref()).unwrap_or_default()
}

pub fn identity(pod: &Pod) -> PodIdentity {
    PodIdentity {
        namespace: pod.metadata.namespace.clone().unwrap_or_default(),
        name: pod.metadata.name.clone().unwrap_or_default(),
        uid: pod.metadata.uid.clone().unwrap_or_default(),
    }
}

/// `name_namespace(uid)`, as in the kubelet's messages.
pub fn display(pod: &PodIdentity) -> String {
    format!("{}_{}({})", pod.name, pod.namespace, pod.uid)
}

pub fn spec(pod: &Pod) -> Cow<'_, PodSpec> {
    pod.spec.as_ref().map_or_else(|| Cow::Owned(PodSpec::default()), Cow::Borrowed)
}

/// Whether a container mounts the volume, or has it as a device.
pub fn uses_volume(pod: &Pod, volume: &str) -> bool {
    all_containers(pod).iter().any(|declared| {
        declared.container.volume_mounts.iter().flatten().any(|mount| mount.name == volume)
            || declared.container.volume_devices.iter().flatten().any(|device| device.name == volume)
    })
}

/// Whether the scheduler has met the pod's request for an extended resource with a ResourceClaim (KEP-5004).
pub fn is_claimed_resource(pod: &Pod, resource: &str) -> bool {
    let claim = pod.status.as_ref().and_then(|status| status.extended_resource_claim_status.as_ref());
    claim.is_some_and(|claim| claim.request_mappings.iter().any(|mapping| mapping.resource_name == resource))
}

pub fn host_network(pod: &Pod) -> bool {
    pod.spec.as_ref().and_then(|spec| spec.host_network).unwrap_or(false)
}

pub fn uid(pod: &Pod) -> &str {
    pod.metadata.uid.as_deref().unwrap_or_default()
}

pub fn priority(pod: &Pod) -> i32 {
    pod.spec.as_ref().and_then(|spec| spec.priority).unwrap_or(0)
}

/// Whether the pod has one of the two priority classes of the system.
pub fn is_critical(pod: &Pod) -> bool {
    priority(pod) >= 2_000_000_000
}

/// Whether the pod's phase in the API is final.
pub fn has_ended(pod: &Pod) -> bool {
    matches!(pod.status.as_ref().and_then(|status| status.phase.as_deref()), Some("Succeeded" | "Failed"))
}

/// The statuses of all kinds of containers.
pub fn container_statuses(status: Option<&PodStatus>) -> impl Iterator<Item = &ContainerStatus> {
    let lists = status.map(|all| [&all.container_statuses, &all.init_container_statuses, &all.ephemeral_container_statuses]);
    lists.into_iter().flatten().flatten().flatten()
}

/// A quantity in billionths of its unit.
pub fn to_nanos(text: &str) -> Option<i128> {
    Quantity::parse(text).ok().map(Quantity::nanos)
}

/// A quantity in thousandths of its unit, rounded up.
pub fn to_millis(text: &str) -> Option<i64> {
    Quantity::parse(text).ok().map(Quantity::millis)
}

/// A quantity in whole units, rounded up.
pub fn to_units(text: &str) -> Option<i64> {
    Quantity::parse(text).ok().map(Quantity::value)
}
