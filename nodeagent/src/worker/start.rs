//! Starts a container: makes its volumes, pulls its image, creates and starts it, and runs its `postStart` hook.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use jiff::Timestamp;
use k8s_openapi::api::core::v1::Pod;
use tracing::Instrument;
use trireme_containers::runtime::{ContainerConfig, ContainerState};
use trireme_controlloop::EventKind;

use super::{
    hooks::Hooks,
    state::{Interrupted, Progress, StartError, Worker},
};
use crate::{
    devices::ContainerDevices,
    drivers::host::on_own_thread,
    pod::{
        deadline, model,
        model::DeclaredContainer,
        observed::ObservedPod,
        tracked::{TrackedContainer, WaitReason, Waiting},
    },
    probe::handler::ProbeTarget,
    setup::{images, prepare},
};

/// One attempt to run a container.
#[derive(Clone, Copy)]
struct StartAttempt {
    number: u32,
    /// When the previous run ended, if this is a restart.
    exited_at: Option<Timestamp>,
}

/// The text of the event `Failed`. A hook has an event of its own.
fn event_text(waiting: &Waiting) -> Option<String> {
    match waiting.reason {
        WaitReason::PostStartHookError => None,
        // Like the kubelet, show only the reason here. Another event has the cause.
        WaitReason::ErrImagePull
        | WaitReason::ImagePullBackOff
        | WaitReason::ErrImageNeverPull
        | WaitReason::InvalidImageName => Some(format!("Error: {}", waiting.reason)),
        _ => Some(format!("Error: {}", waiting.message)),
    }
}

impl Worker {
    /// Tries to start one container, and records in its status and in events why it has to wait if that fails.
    pub async fn start_container(
        &mut self,
        pod: &Arc<Pod>,
        observed: &ObservedPod,
        name: &str,
        attempt: u32,
        exited_at: Option<Timestamp>,
    ) -> Result<Progress, Interrupted> {
        let all_declared = model::all_containers(pod);
        let (Some(declared), Some(sandbox)) =
            (all_declared.iter().find(|declared| declared.name() == name), observed.ready_sandbox())
        else {
            return Ok(Progress::Unchanged);
        };
        let mut tracked = std::mem::take(self.tracked.container(name));
        let starting =
            self.try_start(pod, observed, declared, &sandbox.id, StartAttempt { number: attempt, exited_at }, &mut tracked);
        let result = starting.instrument(tracing::debug_span!("start", container = name, attempt)).await;
        // Kubernetes' kubelet mounts the volumes before it creates the sandbox, while this agent mounts them afterwards. To keep
        // the metric comparable, a wait for volumes does not count as the first attempt to start a container in a new sandbox.
        let waits_for_volumes = matches!(result, Err(StartError::VolumesNotReady));
        let is_first = !waits_for_volumes && std::mem::take(&mut self.is_sandbox_new);
        let progress = match result {
            Ok(()) => {
                tracked.waiting = None;
                Ok(Progress::Changed)
            }
            Err(StartError::VolumesNotReady) => {
                tracked.waiting = None;
                Ok(Progress::Unchanged)
            }
            Err(StartError::Waiting(waiting)) => {
                if is_first {
                    self.agent.counters.count_failed_first_container(pod);
                }
                if let Some(text) = event_text(&waiting) {
                    self.agent.recorder.container(pod, name, EventKind::Warning, "Failed", text);
                }
                tracked.waiting = Some(waiting);
                Ok(Progress::Unchanged)
            }
            Err(StartError::Interrupted(interrupted)) => Err(interrupted),
        };
        *self.tracked.container(name) = tracked;
        if progress == Ok(Progress::Unchanged)
            && let Ok(observed) = self.observe(pod).await
        {
            self.queue_status(pod, &observed);
        }
        progress
    }

    /// Does all steps of a start: it sets up the pod's volumes, gets the container's image, builds the configuration, creates and
    /// starts the container, and runs the `postStart` hook.
    ///
    /// Nothing is undone after a failure, except that a failed hook kills the container. The next attempt repeats all steps, and
    /// finds the volumes and images that are already there.
    async fn try_start(
        &mut self,
        pod: &Arc<Pod>,
        observed: &ObservedPod,
        declared: &DeclaredContainer<'_>,
        sandbox: &str,
        StartAttempt { number: attempt, exited_at }: StartAttempt,
        tracked: &mut TrackedContainer,
    ) -> Result<(), StartError> {
        let volume_images = self.interruptible(images::ensure_volume_images(&self.agent, pod, declared, tracked)).await??;
        self.make_volumes(pod, observed, volume_images).await.inspect_err(|_| self.retry_soon())?;
        self.retry = None;
        let image = self.interruptible(images::ensure_container_image(&self.agent, pod, declared, tracked)).await??;
        if let Some(exited_at) = exited_at {
            tracked.restarts.advance(exited_at, self.agent.clock.now());
        }
        let services = self.service_variables(pod).await?;
        let devices = self.container_devices(pod, declared).await?;
        let pod_ips = prepare::addresses(&self.agent, pod, observed);
        let target = match model::target_container(pod, declared.name()) {
            Some(target) => match observed.latest(target) {
                Some(container) if container.state == ContainerState::Running => Some(container.id.clone()),
                _ => return Err(Waiting::misconfigured(format!("target container {target} is not running")).into()),
            },
            None => None,
        };
        let inputs = prepare::ContainerInputs {
            pod: Arc::clone(pod),
            container: declared.name().to_owned(),
            attempt,
            referenced: Arc::clone(&self.referenced),
            services,
            volumes: self.volumes.as_ref().map(|(volumes, _)| volumes.clone()).unwrap_or_default(),
            pod_ips: pod_ips.clone(),
            image,
            target,
        };
        let mut config = self.container_config(inputs).await?;
        devices.apply(&mut config);
        let sandbox_attempt = observed.ready_sandbox().map_or(0, |sandbox| sandbox.attempt);
        let sandbox_config = prepare::sandbox_config(&self.agent, pod, sandbox_attempt);
        let name = declared.name();
        let created = self.agent.runtime.create_container(sandbox, &sandbox_config, &config).await;
        let id = created.map_err(|error| Waiting { reason: WaitReason::CreateContainerError, message: error.to_string() })?;
        self.agent.recorder.container(pod, name, EventKind::Normal, "Created", "Container created");
        tracked.images.insert(id.clone(), config.image.clone());
        let started = self.agent.runtime.start_container(&id).await;
        started.map_err(|error| Waiting { reason: WaitReason::RunContainerError, message: error.to_string() })?;
        if let Some(logs) = &self.agent.logs {
            logs.add_container(&self.identity, name, attempt, &id);
        }
        self.agent.recorder.container(pod, name, EventKind::Normal, "Started", "Container started");
        self.post_start(pod, declared, &id, pod_ips.first().map_or("", String::as_str)).await
    }

    /// Sub paths and nested mounts are prepared inside the volumes, where a dead server can make a call hang.
    async fn container_config(&self, inputs: prepare::ContainerInputs) -> Result<ContainerConfig, StartError> {
        let may_hang = inputs.volumes.values().any(|record| record.remote.is_some());
        let agent = Arc::clone(&self.agent);
        let build = move || prepare::container_config(&agent, &inputs);
        let config = if may_hang {
            self.interruptible(on_own_thread(move || Ok(build()))).await?.map_err(Waiting::misconfigured)?
        } else {
            build()
        };
        Ok(config.map_err(Waiting::misconfigured)?)
    }

    async fn container_devices(&self, pod: &Pod, declared: &DeclaredContainer<'_>) -> Result<ContainerDevices, StartError> {
        let Some(drivers) = &self.agent.drivers else { return Ok(ContainerDevices::default()) };
        let devices = self.interruptible(Box::pin(drivers.devices.for_container(pod, &declared.container))).await?;
        Ok(devices.map_err(Waiting::misconfigured)?)
    }

    /// The variables of Services. Simulated containers have none.
    async fn service_variables(&self, pod: &Pod) -> Result<BTreeMap<String, String>, StartError> {
        match &self.agent.services {
            Some(services) => Ok(self.interruptible(services.variables(pod)).await?.map_err(Waiting::misconfigured)?),
            None => Ok(BTreeMap::new()),
        }
    }

    async fn post_start(&self, pod: &Pod, declared: &DeclaredContainer<'_>, id: &str, address: &str) -> Result<(), StartError> {
        /// Kubernetes has no time limit for postStart hooks. Here a hook fails after this time.
        const TIMEOUT: Duration = Duration::from_secs(3600);
        let Some(hook) = declared.container.lifecycle.as_ref().and_then(|lifecycle| lifecycle.post_start.as_ref()) else {
            return Ok(());
        };
        let target = ProbeTarget { runtime: &*self.agent.runtime, container: &declared.container, container_id: id, address };
        let hooks = Hooks { pod, target, recorder: &self.agent.recorder };
        let Err(error) = self.interruptible(hooks.run(hook, TIMEOUT)).await? else { return Ok(()) };
        let error = error.to_string();
        let name = declared.name();
        tracing::warn!(container = name, error, "postStart hook failed; killing the container");
        self.agent.recorder.container(pod, name, EventKind::Warning, "FailedPostStartHook", "PostStartHook failed");
        self.stop_container(pod, name, id, address, deadline::grace_period(pod), "FailedPostStartHook".to_owned()).await?;
        Err(Waiting { reason: WaitReason::PostStartHookError, message: error }.into())
    }
}
