//! The fields of a pod that controllers read, under Kubernetes' names. A decoded `Pod` needs several times as much memory, and each
//! master keeps every pod of the cluster. A summary cannot be serialized, so it can never replace a pod by mistake.

use std::{cell::RefCell, sync::Arc};

use k8s_openapi::{
    api::core::v1::{
        Container, ContainerPort, ContainerStatus, Pod, PodCondition, PodIP, PodSpec, PodStatus, ResourceRequirements,
        Toleration, Volume,
    },
    apimachinery::pkg::apis::meta::v1::{ObjectMeta, Time},
};
use kube::{
    Api, Client,
    api::{Patch, PatchParams},
};
use serde::Deserialize;
use serde_json::{Value, json};
use trireme_controlloop::{Lean, ObjectKey, meta::namespace, summary_of};
use trireme_primitives::quantity::Quantity;

use crate::{
    nodes::{NodeAffinity, is_extended},
    pod_claims::PodClaims,
    resource_claims::PodResourceClaims,
    volumes::attachment::Attachable,
};

#[derive(Clone, Debug, Default, PartialEq, Deserialize)]
#[serde(from = "Lean<Pod>")]
pub struct PodSummary {
    pub metadata: ObjectMeta,
    pub spec: Option<SpecSummary>,
    pub status: Option<StatusSummary>,
    /// `None` for most pods.
    pub hardware: Option<Box<HardwareSummary>>,
}

/// The storage that a pod names without a claim, and its claims of devices.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct HardwareSummary {
    pub inline_disks: Box<[Attachable]>,
    /// Whether it has an `nfs` or `flexVolume` volume that is not read-only.
    pub has_writable_share: bool,
    /// The names of the `hostPath` volumes in which its containers can store files.
    pub writable_host_paths: Box<[Box<str>]>,
    pub resource_claims: PodResourceClaims,
    /// Whether a container has a resource such as `nvidia.com/gpu`.
    pub has_extended_resource: bool,
}

impl HardwareSummary {
    fn of(pod: &Pod) -> Option<Box<Self>> {
        let volumes = pod.spec.as_ref().and_then(|spec| spec.volumes.as_deref()).unwrap_or_default();
        let inline_disks = volumes.iter().filter_map(|volume| Attachable::of_inline(volume, namespace(&pod.metadata))?.ok());
        let host_paths = volumes.iter().filter(|volume| is_writable_host_path(pod, volume));
        let summary = Self {
            inline_disks: inline_disks.collect(),
            has_writable_share: volumes.iter().any(is_writable_share),
            writable_host_paths: host_paths.map(|volume| volume.name.as_str().into()).collect(),
            resource_claims: PodResourceClaims::of(pod),
            has_extended_resource: has_extended_resource(pod),
        };
        (summary != Self::default()).then(|| Box::new(summary))
    }
}

/// Such a resource must always have a limit.
fn has_extended_resource(pod: &Pod) -> bool {
    let containers = pod.spec.iter().flat_map(|spec| &spec.containers);
    let mut limits = containers.filter_map(|container| container.resources.as_ref()?.limits.as_ref()).flatten();
    limits.any(|(resource, amount)| is_extended(resource) && amount.0 != "0")
}

fn is_writable_share(volume: &Volume) -> bool {
    volume.nfs.as_ref().is_some_and(|nfs| nfs.read_only != Some(true))
        || volume.flex_volume.as_ref().is_some_and(|flex| flex.read_only != Some(true))
}

fn is_writable_host_path(pod: &Pod, volume: &Volume) -> bool {
    let Some(host_path) = &volume.host_path else { return false };
    if matches!(host_path.type_.as_deref(), Some("Socket" | "CharDevice")) {
        return false;
    }
    let containers = pod.spec.iter().flat_map(|spec| spec.containers.iter().chain(spec.init_containers.iter().flatten()));
    let mut mounts = containers.flat_map(|container| container.volume_mounts.iter().flatten());
    mounts.any(|mount| mount.name == volume.name && mount.read_only != Some(true))
}

#[derive(Clone, Debug, Default, PartialEq)]
pub struct SpecSummary {
    pub node_name: Option<String>,
    /// The only node that the pod's affinity allows, if it names one. Pods of a DaemonSet have it.
    pub required_node: Option<Box<str>>,
    pub hostname: Option<String>,
    pub subdomain: Option<String>,
    pub priority: i32,
    pub is_on_host_network: bool,
    pub claims: PodClaims,
    pub resources: ResourcesSummary,
    pub tolerations: Option<Arc<[Toleration]>>,
    pub containers: Box<[ContainerSummary]>,
    pub init_containers: Option<Box<[ContainerSummary]>>,
}

#[derive(Clone, Debug, PartialEq)]
pub struct ContainerSummary {
    pub name: Box<str>,
    pub resources: ResourcesSummary,
    pub restart_policy: Option<String>,
    pub ports: Option<Box<[ContainerPort]>>,
}

#[derive(Clone, Debug, Default, PartialEq)]
pub struct ResourcesSummary {
    requests: Option<Box<RequestsSummary>>,
}

/// The resources that have metrics, in thousandths.
#[derive(Clone, Debug, PartialEq)]
struct RequestsSummary {
    cpu: Option<i64>,
    memory: Option<i64>,
}

impl ResourcesSummary {
    fn of(resources: Option<&ResourceRequirements>) -> Self {
        let requests = resources.and_then(|resources| resources.requests.as_ref());
        let millis = |resource: &str| Quantity::parse(&requests?.get(resource)?.0).ok().map(Quantity::millis);
        Self { requests: requests.map(|_| Box::new(RequestsSummary { cpu: millis("cpu"), memory: millis("memory") })) }
    }

    pub fn request_millis(&self, resource: &str) -> Option<i64> {
        match resource {
            "cpu" => self.requests.as_ref()?.cpu,
            "memory" => self.requests.as_ref()?.memory,
            _ => None,
        }
    }
}

#[derive(Clone, Debug, PartialEq)]
pub struct StatusSummary {
    pub phase: Option<String>,
    pub start_time: Option<Time>,
    pub conditions: Option<Box<[PodCondition]>>,
    pub pod_ip: Option<String>,
    pub pod_ips: Option<Box<[PodIP]>>,
    pub init_container_statuses: Option<Box<[ContainerStatusSummary]>>,
    pub container_statuses: Option<Box<[ContainerStatusSummary]>>,
}

#[derive(Clone, Debug, Default, PartialEq)]
pub struct ContainerStatusSummary {
    pub name: Box<str>,
    pub restart_count: i32,
    pub state: StateSummary,
}

#[derive(Clone, Debug, Default, PartialEq)]
pub struct StateSummary {
    pub terminated: Option<Box<TerminatedSummary>>,
}

#[derive(Clone, Debug, Default, PartialEq)]
pub struct TerminatedSummary {
    pub exit_code: i32,
    pub finished_at: Option<Time>,
}

impl PodSummary {
    pub fn of(pod: &Pod) -> Self {
        let spec = pod.spec.as_ref().map(SpecSummary::of);
        let status = pod.status.as_ref().map(StatusSummary::of);
        Self { metadata: pod.metadata.clone(), spec, status, hardware: HardwareSummary::of(pod) }
    }

    pub fn inline_disks(&self) -> &[Attachable] {
        self.hardware.as_ref().map_or(&[], |hardware| &hardware.inline_disks)
    }

    pub fn writable_host_paths(&self) -> &[Box<str>] {
        self.hardware.as_ref().map_or(&[], |hardware| &hardware.writable_host_paths)
    }

    /// Whether it holds a device, of a device plug-in or through a ResourceClaim.
    pub fn uses_devices(&self) -> bool {
        self.hardware
            .as_ref()
            .is_some_and(|hardware| hardware.has_extended_resource || !hardware.resource_claims.entries.is_empty())
    }

    pub fn resource_claims(&self) -> Option<&PodResourceClaims> {
        self.hardware.as_ref().map(|hardware| &hardware.resource_claims)
    }

    /// What the running pod requests of `cpu` or `memory`, in thousandths.
    pub fn request_millis(&self, resource: &str) -> i64 {
        let Some(spec) = &self.spec else { return 0 };
        let sidecars = spec.init_containers.iter().flatten().filter(|init| init.restart_policy.as_deref() == Some("Always"));
        let requests =
            spec.containers.iter().chain(sidecars).filter_map(|container| container.resources.request_millis(resource));
        spec.resources.request_millis(resource).unwrap_or_else(|| requests.fold(0, i64::saturating_add))
    }

    /// Merges fields into the pod's status. Conditions are merged by their type.
    ///
    /// # Errors
    /// A conflict if the pod has changed since this summary.
    pub async fn patch_status(&self, client: &Client, status: Value) -> Result<(), kube::Error> {
        let patch = json!({ "metadata": { "resourceVersion": self.metadata.resource_version }, "status": status });
        let key = ObjectKey::of(self);
        let api: Api<Self> = Api::namespaced(client.clone(), &key.namespace);
        api.patch_status(&key.name, &PatchParams::default(), &Patch::Strategic(patch)).await.map(drop)
    }
}

impl From<Lean<Pod>> for PodSummary {
    fn from(Lean(pod): Lean<Pod>) -> Self {
        Self::of(&pod)
    }
}

impl SpecSummary {
    fn of(spec: &PodSpec) -> Self {
        let containers = |containers: &[Container]| containers.iter().map(ContainerSummary::of).collect();
        let affinity = spec.affinity.as_ref().map(|_| NodeAffinity::new(spec));
        let names = affinity.as_ref().and_then(NodeAffinity::only_names);
        Self {
            node_name: spec.node_name.clone(),
            required_node: names.filter(|names| names.len() == 1).and_then(|mut names| names.pop_first()).map(Box::from),
            hostname: spec.hostname.clone(),
            subdomain: spec.subdomain.clone(),
            priority: spec.priority.unwrap_or(0),
            is_on_host_network: spec.host_network == Some(true),
            claims: PodClaims::of(spec),
            resources: ResourcesSummary::of(spec.resources.as_ref()),
            tolerations: spec.tolerations.as_deref().map(shared_tolerations),
            containers: containers(&spec.containers),
            init_containers: spec.init_containers.as_deref().map(containers),
        }
    }
}

/// Most pods have only the tolerations that admission adds, so a pod usually shares those of the pod before it.
fn shared_tolerations(tolerations: &[Toleration]) -> Arc<[Toleration]> {
    thread_local! {
        static LATEST: RefCell<Arc<[Toleration]>> = RefCell::default();
    }
    LATEST.with_borrow_mut(|latest| {
        if **latest != *tolerations {
            *latest = tolerations.into();
        }
        Arc::clone(latest)
    })
}

impl ContainerSummary {
    fn of(container: &Container) -> Self {
        Self {
            name: container.name.as_str().into(),
            resources: ResourcesSummary::of(container.resources.as_ref()),
            restart_policy: container.restart_policy.clone(),
            ports: container.ports.as_deref().map(Box::from),
        }
    }
}

impl StatusSummary {
    fn of(status: &PodStatus) -> Self {
        let containers = |statuses: &[ContainerStatus]| statuses.iter().map(ContainerStatusSummary::of).collect();
        Self {
            phase: status.phase.clone(),
            start_time: status.start_time.clone(),
            conditions: status.conditions.as_deref().map(Box::from),
            pod_ip: status.pod_ip.clone(),
            pod_ips: status.pod_ips.as_deref().map(Box::from),
            init_container_statuses: status.init_container_statuses.as_deref().map(containers),
            container_statuses: status.container_statuses.as_deref().map(containers),
        }
    }
}

impl ContainerStatusSummary {
    fn of(status: &ContainerStatus) -> Self {
        let terminated = status.state.as_ref().and_then(|state| state.terminated.as_ref());
        let terminated =
            terminated.map(|it| Box::new(TerminatedSummary { exit_code: it.exit_code, finished_at: it.finished_at.clone() }));
        Self { name: status.name.as_str().into(), restart_count: status.restart_count, state: StateSummary { terminated } }
    }
}

summary_of!(PodSummary, Pod);

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_equal_tolerations_are_shared() {
        let [first, second, other] = ["a", "a", "b"].map(|key| {
            let pod = json!({ "metadata": {}, "spec": { "containers": [], "tolerations": [{ "key": key }] } });
            serde_json::from_value::<PodSummary>(pod).unwrap().spec.unwrap().tolerations.unwrap()
        });
        assert!(Arc::ptr_eq(&first, &second));
        assert_eq!([&second, &other].map(|tolerations| tolerations[0].key.as_deref()), [Some("a"), Some("b")]);
    }
}
