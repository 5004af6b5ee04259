//! The resources that the node has granted to a pod, and how far a resize has come (KEP-1287).
//!
//! The spec has the desired resources. They become the allocated ones when the node has room for them, and the actual ones when
//! the runtime has applied them. A pod has a file for this only after its first resize; before that, its status tells the same.

use std::{
    collections::{BTreeMap, BTreeSet},
    fs, io,
    path::Path,
    sync::Arc,
};

use k8s_openapi::api::core::v1::{Container, Pod, ResourceRequirements};
use serde::{Deserialize, Serialize};
use trireme_containers::files::write_atomically;

use crate::pod::{model, observed::ObservedPod, resources::amount_in};

const FILE: &str = "allocation.json";

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Allocation {
    /// By name. Containers without resources are left out.
    containers: BTreeMap<String, ResourceRequirements>,
    /// The resources of the pod as a whole.
    pod: Option<ResourceRequirements>,
    pub in_progress: Option<Box<ResizeInProgress>>,
    /// The ids of the instances that the agent stops in order to start them again, whatever their exit code.
    pub restarting: BTreeSet<String>,
    #[serde(skip)]
    pub pending: Option<Box<PendingResize>>,
}

/// A resize that is allocated and not applied yet.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct ResizeInProgress {
    pub generation: Option<i64>,
    /// What the instances that ran before the resize still have, by id.
    pub actual: BTreeMap<String, ResourceRequirements>,
    pub actual_of_pod: Option<ResourceRequirements>,
    pub error: Option<String>,
}

/// A resize for which the node has no room.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PendingResize {
    pub reason: &'static str,
    pub message: String,
}

impl Allocation {
    /// Grants what the spec asks for.
    pub fn of(pod: &Pod) -> Self {
        let containers = resizable(pod).filter_map(|container| Some((container.name.clone(), resources(container)?.clone())));
        Self { containers: containers.collect(), pod: model::spec(pod).resources.clone(), ..Self::default() }
    }

    /// The allocation of a pod that an earlier agent has admitted. Its spec may have changed since.
    pub fn restore(pod: &Pod, pod_dir: Option<&Path>) -> Self {
        if pod.metadata.generation == Some(1) {
            return Self::of(pod);
        }
        let saved = pod_dir.and_then(|dir| serde_json::from_slice(&fs::read(dir.join(FILE)).ok()?).ok());
        saved.unwrap_or_else(|| Self::in_status(pod))
    }

    fn in_status(pod: &Pod) -> Self {
        let status = pod.status.as_ref();
        let reported: BTreeMap<&String, &ResourceRequirements> =
            model::container_statuses(status).filter_map(|status| Some((&status.name, status.resources.as_ref()?))).collect();
        let mut allocation = Self::of(pod);
        allocation.pod = status.and_then(|status| status.resources.clone()).or(allocation.pod);
        for (name, allocated) in &mut allocation.containers {
            match reported.get(name) {
                Some(reported) => allocated.clone_from(reported),
                // The cgroups may have the resources of an older spec.
                None => allocation.in_progress = Some(Box::default()),
            }
        }
        allocation.containers.retain(|_, allocated| *allocated != ResourceRequirements::default());
        allocation
    }

    /// Blocking.
    ///
    /// # Errors
    /// If the file cannot be written.
    pub fn save(&self, pod_dir: &Path) -> io::Result<()> {
        fs::create_dir_all(pod_dir)?;
        write_atomically(&pod_dir.join(FILE), &serde_json::to_vec(self)?)
    }

    /// Whether the pod's spec asks for what is allocated.
    pub fn matches(&self, pod: &Pod) -> bool {
        self.pod == model::spec(pod).resources
            && resizable(pod).all(|container| resources(container) == self.containers.get(&container.name))
    }

    /// The pod with the allocated resources in its spec.
    pub fn apply(&self, pod: &Arc<Pod>) -> Arc<Pod> {
        let mut pod = Arc::clone(pod);
        if !self.matches(&pod)
            && let Some(spec) = &mut Arc::make_mut(&mut pod).spec
        {
            spec.resources.clone_from(&self.pod);
            for container in spec.containers.iter_mut().chain(spec.init_containers.iter_mut().flatten()) {
                container.resources = self.containers.get(&container.name).cloned();
            }
        }
        pod
    }

    /// Grants what the spec asks for now, and keeps what the running containers have.
    pub fn begin_resize(&mut self, pod: &Pod, observed: &ObservedPod) {
        let old = std::mem::replace(self, Self::of(pod));
        let mut resize = match old.in_progress {
            Some(unfinished) => unfinished,
            None => Box::new(ResizeInProgress { actual_of_pod: old.pod, ..ResizeInProgress::default() }),
        };
        let actual = observed.running().map(|instance| {
            let actual = resize.actual.get(&instance.id).or_else(|| old.containers.get(&instance.name));
            (instance.id.clone(), actual.cloned().unwrap_or_default())
        });
        resize.actual = actual.collect();
        resize.generation = pod.metadata.generation;
        resize.error = None;
        self.in_progress = Some(resize);
        self.restarting = old.restarting;
    }

    /// The resources of an instance that may not have the allocated ones yet.
    pub fn actual(&self, id: &str) -> Option<&ResourceRequirements> {
        self.in_progress.as_ref()?.actual.get(id)
    }

    /// Whether the `resizePolicy` of a container demands a new instance for its allocated resources.
    pub fn needs_restart(&self, container: &Container, id: &str) -> bool {
        let (Some(resize), Some(actual)) = (&self.in_progress, self.actual(id)) else { return false };
        let allocated = container.resources.clone().unwrap_or_default();
        let mut restarting =
            container.resize_policy.iter().flatten().filter(|policy| policy.restart_policy == "RestartContainer");
        restarting.any(|policy| {
            let resource = &policy.resource_name;
            request_and_limit(actual, resize.actual_of_pod.as_ref(), resource)
                != request_and_limit(&allocated, self.pod.as_ref(), resource)
        })
    }
}

/// A container without a limit of its own has the pod's.
fn request_and_limit(own: &ResourceRequirements, of_pod: Option<&ResourceRequirements>, resource: &str) -> [Option<i64>; 2] {
    let limit = amount_in(own.limits.as_ref(), resource).or_else(|| amount_in(of_pod?.limits.as_ref(), resource));
    [amount_in(own.requests.as_ref(), resource), limit]
}

/// All containers but the ephemeral ones, which have no resources.
pub fn resizable(pod: &Pod) -> impl Iterator<Item = &Container> {
    pod.spec.iter().flat_map(|spec| spec.init_containers.iter().flatten().chain(&spec.containers))
}

fn resources(container: &Container) -> Option<&ResourceRequirements> {
    container.resources.as_ref().filter(|resources| **resources != ResourceRequirements::default())
}
