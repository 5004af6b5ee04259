//! Starts a container: makes its volumes, pulls its image, creates and starts it, and runs its `postStart` hook.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use jiff::Timestamp;
use k8s_openapi::api::core::v1::Pod;
use tokio::time::Instant;
use tracing::Instrument;
use trireme_containers::runtime::ContainerState;
use trireme_controlloop::EventKind;

use super::{
    hooks::Hooks,
    state::{Interrupted, Progress, Worker},
};
use crate::{
    pod::{
        deadline, model,
        model::Slot,
        observed::ObservedPod,
        tracked::{TrackedContainer, WaitReason, Waiting},
    },
    probe::handler::Target,
    references::objects,
    setup::{images, prepare},
    volume::{plugin::PulledImage, setup::PodVolumes},
};

/// In a new namespace, a pod can arrive a moment before its service account and the root CA.
const FIRST_VOLUME_RETRY: Duration = Duration::from_millis(250);

/// Why a container has not started.
enum StartError {
    Interrupted(Interrupted),
    Waiting(Waiting),
}

impl From<Interrupted> for StartError {
    fn from(interrupted: Interrupted) -> Self {
        Self::Interrupted(interrupted)
    }
}

impl From<Waiting> for StartError {
    fn from(waiting: Waiting) -> Self {
        Self::Waiting(waiting)
    }
}

fn misconfigured(message: String) -> Waiting {
    Waiting { reason: WaitReason::CreateContainerConfigError, message }
}

/// The text of the event `Failed`. Volumes and hooks have events of their own.
fn event_text(waiting: &Waiting) -> Option<String> {
    match waiting.reason {
        WaitReason::ContainerCreating | WaitReason::PostStartHookError => None,
        // Like the kubelet, show only the reason here. Another event has the cause.
        WaitReason::ErrImagePull
        | WaitReason::ImagePullBackOff
        | WaitReason::ErrImageNeverPull
        | WaitReason::InvalidImageName => Some(format!("Error: {}", waiting.reason)),
        _ => Some(format!("Error: {}", waiting.message)),
    }
}

impl Worker {
    /// Updates the files of volumes at regular intervals, so that running containers see changes.
    pub async fn refresh_volumes(&mut self, pod: &Arc<Pod>, observed: &ObservedPod) {
        let interval = self.agent.config.volume_refresh_interval;
        let due = self.volumes.as_ref().is_none_or(|(_, at)| at.elapsed() >= interval);
        if !due || observed.running().next().is_none() {
            return;
        }
        if let Err(waiting) = self.make_volumes(pod, observed, BTreeMap::new()).await {
            tracing::debug!(
                pod = model::display(&self.identity),
                waiting.message,
                "failed to update the pod's volumes; retrying later"
            );
        }
    }

    /// Fetches the ConfigMaps, Secrets and tokens of the pod, then makes or updates its volumes.
    async fn make_volumes(
        &mut self,
        pod: &Arc<Pod>,
        observed: &ObservedPod,
        images: BTreeMap<String, PulledImage>,
    ) -> Result<(), Waiting> {
        // An agent without a data folder makes no volumes.
        let wanted = match self.agent.config.data_dir {
            Some(_) => objects::references(pod),
            None => objects::environment_references(pod),
        };
        let fetched = objects::fetch(&self.agent.client, pod, wanted, &self.referenced, self.agent.clock.now()).await;
        self.referenced = Arc::new(fetched.map_err(misconfigured)?);
        let pod_ips = prepare::addresses(&self.agent, pod, observed);
        let report = prepare::volumes(&self.agent, pod, &self.referenced, pod_ips, images).await;
        for failure in &report.failures {
            let text = format!("MountVolume.SetUp failed for volume {:?} : {}", failure.volume, failure.message);
            self.agent.recorder.pod(pod, EventKind::Warning, "FailedMount", text);
        }
        if !report.containers_can_start() {
            return Err(Waiting { reason: WaitReason::ContainerCreating, message: String::new() });
        }
        self.volumes = Some((report.ready, Instant::now()));
        Ok(())
    }

    pub async fn start_container(
        &mut self,
        pod: &Arc<Pod>,
        observed: &ObservedPod,
        name: &str,
        attempt: u32,
        exited_at: Option<Timestamp>,
    ) -> Result<Progress, Interrupted> {
        let slots = model::all_slots(pod);
        let (Some(slot), Some(sandbox)) = (slots.iter().find(|slot| slot.name() == name), observed.ready_sandbox()) else {
            return Ok(Progress::None);
        };
        let mut tracked = std::mem::take(self.tracked.container(name));
        let starting = self.try_start(pod, observed, slot, &sandbox.id, (attempt, exited_at), &mut tracked);
        let result = starting.instrument(tracing::debug_span!("start", container = name, attempt)).await;
        let progress = match result {
            Ok(()) => {
                tracked.waiting = None;
                Ok(Progress::Made)
            }
            Err(StartError::Waiting(waiting)) => {
                if let Some(text) = event_text(&waiting) {
                    self.agent.recorder.container(pod, name, EventKind::Warning, "Failed", text);
                }
                tracked.waiting = (waiting.reason != WaitReason::ContainerCreating).then_some(waiting);
                Ok(Progress::None)
            }
            Err(StartError::Interrupted(interrupted)) => Err(interrupted),
        };
        *self.tracked.container(name) = tracked;
        if progress == Ok(Progress::None)
            && let Ok(observed) = self.observe(pod).await
        {
            self.publish(pod, &observed);
        }
        progress
    }

    async fn try_start(
        &mut self,
        pod: &Arc<Pod>,
        observed: &ObservedPod,
        slot: &Slot<'_>,
        sandbox: &str,
        (attempt, exited_at): (u32, Option<Timestamp>),
        tracked: &mut TrackedContainer,
    ) -> Result<(), StartError> {
        let images = self.interruptible(images::ensure_for_volumes(&self.agent, pod, slot, tracked)).await??;
        if let Err(waiting) = self.make_volumes(pod, observed, images).await {
            self.volume_retry.get_or_insert(FIRST_VOLUME_RETRY);
            return Err(waiting.into());
        }
        self.volume_retry = None;
        let image = self.interruptible(images::ensure(&self.agent, pod, slot, tracked)).await??;
        if let Some(exited_at) = exited_at {
            tracked.restarts.advance(exited_at, self.agent.clock.now());
        }
        let services = self.service_variables(pod).await?;
        let no_volumes = PodVolumes::new();
        let pod_ips = prepare::addresses(&self.agent, pod, observed);
        let target = match model::target_container(pod, slot.name()) {
            Some(target) => match observed.latest(target) {
                Some(container) if container.state == ContainerState::Running => Some(container.id.clone()),
                _ => return Err(misconfigured(format!("target container {target} is not running")).into()),
            },
            None => None,
        };
        let inputs = prepare::ContainerInputs {
            pod,
            slot,
            attempt,
            referenced: &self.referenced,
            services: &services,
            volumes: self.volumes.as_ref().map_or(&no_volumes, |(volumes, _)| volumes),
            pod_ips: &pod_ips,
            image: &image,
            target,
        };
        let config = prepare::container_config(&self.agent, &inputs).map_err(misconfigured)?;
        let attempt_of_sandbox = observed.ready_sandbox().map_or(0, |sandbox| sandbox.attempt);
        let sandbox_config = prepare::sandbox_config(&self.agent, pod, attempt_of_sandbox);
        let name = slot.name();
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
        self.post_start(pod, slot, &id, pod_ips.first().map_or("", String::as_str)).await
    }

    /// The variables of Services. Simulated containers have none.
    async fn service_variables(&self, pod: &Pod) -> Result<BTreeMap<String, String>, StartError> {
        match &self.agent.services {
            Some(services) => Ok(self.interruptible(services.variables(pod)).await?.map_err(misconfigured)?),
            None => Ok(BTreeMap::new()),
        }
    }

    async fn post_start(&self, pod: &Pod, slot: &Slot<'_>, id: &str, address: &str) -> Result<(), StartError> {
        /// Kubernetes has no time limit for postStart hooks. Here a hook fails after this time.
        const TIMEOUT: Duration = Duration::from_secs(3600);
        let Some(hook) = slot.container.lifecycle.as_ref().and_then(|lifecycle| lifecycle.post_start.as_ref()) else {
            return Ok(());
        };
        let target = Target { runtime: &*self.agent.runtime, container: &slot.container, container_id: id, address };
        let hooks = Hooks { pod, target, recorder: &self.agent.recorder };
        let Err(error) = self.interruptible(hooks.run(hook, TIMEOUT)).await? else { return Ok(()) };
        let name = slot.name();
        tracing::warn!(container = name, error, "postStart hook failed; killing the container");
        self.agent.recorder.container(pod, name, EventKind::Warning, "FailedPostStartHook", "PostStartHook failed");
        self.stop_container(pod, (name, id), address, deadline::grace_period(pod), "FailedPostStartHook".to_owned()).await?;
        Err(Waiting { reason: WaitReason::PostStartHookError, message: error }.into())
    }
}
