//! Resizes a running pod: reserves its new resources, restarts the containers that ask for it, and changes the cgroups.

use std::{collections::BTreeMap, io, path::Path, sync::Arc};

use k8s_openapi::api::core::v1::{Container, Node, Pod, ResourceRequirements};
use serde_json::{Value, json};
use trireme_containers::{
    runtime::{ContainerResources, RuntimeError},
    usage::Cgroups,
};
use trireme_controlloop::EventKind;

use super::state::{Interrupted, Progress, Worker};
use crate::pod::{
    admission::{NodeView, Shortage},
    allocation::{self, PendingResize},
    deadline, model,
    observed::ObservedPod,
    resources,
};

enum ResizeError {
    Interrupted(Interrupted),
    Failed(ResizeFailure),
}

/// Why a resize that was admitted has not been applied. The condition `PodResizeInProgress` shows the message.
#[derive(Debug, thiserror::Error)]
enum ResizeFailure {
    /// `subject` names the container or the pod.
    #[error("cannot decrease memory limits: attempting to set {subject} memory limit ({limit}) below current usage ({used})")]
    MemoryInUse { subject: String, limit: u64, used: u64 },
    #[error("failed to save the allocation: {0}")]
    SaveAllocation(io::Error),
    #[error(transparent)]
    Runtime(#[from] RuntimeError),
}

impl Worker {
    /// Does the next step of a resize, if the pod has one.
    pub async fn resize(&mut self, desired: &Arc<Pod>, observed: &ObservedPod) -> Result<Progress, Interrupted> {
        if self.tracked.allocation.matches(desired) {
            self.tracked.allocation.pending = None;
            self.agent.ledger.cancel_resize(&self.identity.uid);
        } else {
            self.interruptible(self.agent.ledger.initial_pods_counted.wait()).await?;
            self.admit_resize(desired, observed);
        }
        let pod = self.allocated(desired);
        self.agent.ledger.refresh(&pod);
        if self.tracked.allocation.in_progress.is_none() {
            return Ok(Progress::Unchanged);
        }
        let error = match self.apply_resize(&pod, observed).await {
            Ok(progress) => return Ok(progress),
            Err(ResizeError::Interrupted(interrupted)) => return Err(interrupted),
            Err(ResizeError::Failed(failure)) => failure.to_string(),
        };
        if let Some(resize) = &mut self.tracked.allocation.in_progress
            && resize.error.replace(error.clone()).is_none()
        {
            self.agent.recorder.pod(&pod, EventKind::Warning, "ResizeError", describe("error", &pod, Some(&error)));
        }
        Ok(Progress::Unchanged)
    }

    fn admit_resize(&mut self, pod: &Arc<Pod>, observed: &ObservedPod) {
        // A resize changes nothing that depends on the Node object.
        let node = NodeView::new(&Node::default(), self.agent.allocatable, self.agent.config.max_pods);
        let Err(shortage) = self.agent.ledger.resize(pod, &node) else {
            self.tracked.allocation.begin_resize(pod, observed);
            // A container that has crashed for lack of memory need not wait any longer.
            for container in self.tracked.containers.values_mut() {
                container.restarts.reset();
            }
            return self.agent.recorder.pod(pod, EventKind::Normal, "ResizeStarted", describe("started", pod, None));
        };
        let Shortage { resource, requested, capacity, .. } = &shortage;
        let (reason, event, message) = if requested > capacity {
            let message = format!("Node didn't have enough capacity: {resource}, requested: {requested}, capacity: {capacity}");
            ("Infeasible", "ResizeInfeasible", message)
        } else {
            ("Deferred", "ResizeDeferred", shortage.refusal().message)
        };
        if self.tracked.allocation.pending.as_ref().is_none_or(|pending| pending.reason != reason) {
            self.agent.recorder.pod(pod, EventKind::Warning, event, describe(reason, pod, Some(&message)));
        }
        self.tracked.allocation.pending = Some(Box::new(PendingResize { reason, message }));
    }

    /// Makes the containers match the new allocation. Containers whose resize policy asks for a restart are killed first, one for
    /// each call. When none is left, the limits of the other containers change in place.
    async fn apply_resize(&mut self, pod: &Pod, observed: &ObservedPod) -> Result<Progress, ResizeError> {
        let specs: BTreeMap<&String, &Container> =
            allocation::resizable(pod).map(|container| (&container.name, container)).collect();
        let running = observed.running().filter_map(|instance| Some((&instance.id, *specs.get(&instance.name)?)));
        let (restarting, staying): (Vec<_>, Vec<_>) =
            running.partition(|(id, container)| self.tracked.allocation.needs_restart(container, id));
        let node_memory_bytes = self.agent.capacity.memory_bytes;
        let mut limits = Vec::new();
        for (id, container) in staying {
            limits.push((
                id.clone(),
                resources::container_resources(pod, container, node_memory_bytes, &self.agent.facts.huge_pages),
            ));
        }
        let memory_check = self.check_memory(pod, &limits).await;
        if memory_check.is_ok() {
            self.tracked.allocation.restarting.extend(restarting.iter().map(|(id, _)| (*id).clone()));
        }
        // The file comes first, so that the next agent finishes what this one begins.
        self.save_allocation().await.and(memory_check).map_err(ResizeError::Failed)?;
        let Some((id, container)) = restarting.last() else {
            return self.change_limits(pod, observed, &limits).await.map_err(ResizeError::Failed);
        };
        self.queue_status(pod, observed);
        let message = format!("Container {} resize requires restart", container.name);
        self.kill(pod, observed, id, message, deadline::grace_period(pod)).await.map_err(ResizeError::Interrupted)
    }

    /// A memory limit does not fall below what is in use, as the kernel would kill processes.
    async fn check_memory(&self, pod: &Pod, containers: &[(String, ContainerResources)]) -> Result<(), ResizeFailure> {
        let old_pod_limit =
            self.tracked.allocation.in_progress.as_ref().and_then(|resize| memory_limit(resize.actual_of_pod.as_ref()));
        let lowered_pod_limit =
            memory_limit(model::spec(pod).resources.as_ref()).filter(|new| old_pod_limit.is_none_or(|old| *new < old));
        for (id, limits) in containers {
            let Some((instance, location)) = self.agent.runtime.locate_container(id).await else { continue };
            check_usage(&format!("container {:?}", instance.name), &location.cgroup, limits.memory_limit_bytes)?;
            check_usage("pod", &location.pod_cgroup, lowered_pod_limit)?;
        }
        Ok(())
    }

    async fn change_limits(
        &mut self,
        pod: &Pod,
        observed: &ObservedPod,
        containers: &[(String, ContainerResources)],
    ) -> Result<Progress, ResizeFailure> {
        if let Some(sandbox) = observed.ready_sandbox() {
            self.agent.runtime.resize(&sandbox.id, resources::pod_resources(pod), containers).await?;
        }
        let done = self.tracked.allocation.in_progress.take();
        if let Err(error) = self.save_allocation().await {
            self.tracked.allocation.in_progress = done;
            return Err(error);
        }
        self.agent.recorder.pod(pod, EventKind::Normal, "ResizeCompleted", describe("completed", pod, None));
        // Volumes of the downward API show the resources.
        self.volumes = None;
        Ok(Progress::Changed)
    }

    async fn save_allocation(&self) -> Result<(), ResizeFailure> {
        let Some(dir) = self.pod_dir() else { return Ok(()) };
        let allocation = self.tracked.allocation.clone();
        let saved = trireme_system::spawn_blocking(move || allocation.save(&dir)).await;
        saved.unwrap_or_else(|error| Err(io::Error::other(error))).map_err(ResizeFailure::SaveAllocation)
    }
}

fn memory_limit(resources: Option<&ResourceRequirements>) -> Option<i64> {
    resources::amount_in(resources?.limits.as_ref(), "memory")
}

fn check_usage(subject: &str, cgroup: &Path, limit_bytes: Option<i64>) -> Result<(), ResizeFailure> {
    let Some(limit) = limit_bytes.map(i64::unsigned_abs) else { return Ok(()) };
    match Cgroups::of_machine().memory(cgroup).map(|memory| memory.working_set_bytes) {
        Some(used) if used > limit => Err(ResizeFailure::MemoryInUse { subject: subject.to_owned(), limit, used }),
        _ => Ok(()),
    }
}

/// The message of an event about a resize.
fn describe(stage: &str, pod: &Pod, error: Option<&str>) -> String {
    let spec = model::spec(pod);
    let mut summary = json!({ "containers": resources_of(&spec.containers), "generation": pod.metadata.generation });
    if let Some(init) = &spec.init_containers {
        summary["initContainers"] = resources_of(init);
    }
    if let Some(error) = error {
        summary["error"] = json!(error);
    }
    format!("Pod resize {stage}: {summary}")
}

fn resources_of(containers: &[Container]) -> Value {
    containers.iter().map(|container| json!({ "name": container.name, "resources": container.resources })).collect()
}
