//! Makes and updates the volumes of a pod.

use std::{collections::BTreeMap, sync::Arc};

use k8s_openapi::api::core::v1::Pod;
use tokio::time::Instant;
use trireme_controlloop::EventKind;

use super::state::{StartError, Worker};
use crate::{
    drivers::error::DriverError,
    pod::{
        model,
        observed::ObservedPod,
        tracked::{PodFailure, Waiting},
    },
    references::objects,
    setup::prepare,
    volume::{
        claim::Claims,
        plugin::{FetchedSources, PulledImage},
    },
};

impl Worker {
    /// Updates the files of volumes at regular intervals, so that running containers see changes.
    pub async fn refresh_volumes(&mut self, pod: &Arc<Pod>, observed: &ObservedPod) {
        let interval = self.agent.config.volume_refresh_interval;
        let due = self.volumes.as_ref().is_none_or(|(_, at)| at.elapsed() >= interval);
        if !due || observed.running().next().is_none() {
            return;
        }
        if let Some(drivers) = &self.agent.drivers {
            drivers.volumes.refresh(pod);
        }
        let message = match self.make_volumes(pod, observed, BTreeMap::new()).await {
            Ok(()) | Err(StartError::Interrupted(_)) => return,
            Err(StartError::VolumesNotReady) => String::new(),
            Err(StartError::Waiting(waiting)) => waiting.message,
        };
        let pod = model::display(&self.identity);
        tracing::debug!(pod, waiting.message = message, "failed to update the pod's volumes; retrying later");
    }

    /// Fetches the ConfigMaps, Secrets and tokens of the pod, then makes or updates its volumes.
    pub async fn make_volumes(
        &mut self,
        pod: &Arc<Pod>,
        observed: &ObservedPod,
        images: BTreeMap<String, PulledImage>,
    ) -> Result<(), StartError> {
        // An agent without a data directory makes no volumes.
        let wanted = match self.agent.config.data_dir {
            Some(_) => objects::references(pod),
            None => objects::environment_references(pod),
        };
        let fetched = objects::fetch(&self.agent.client, pod, wanted, &self.referenced, self.agent.clock.now()).await;
        self.referenced = Arc::new(fetched.map_err(Waiting::misconfigured)?);
        let sources = self.interruptible(Box::pin(self.fetch_sources(pod, images))).await?;
        let limit = sources.remote.values().find_map(|result| match result {
            Err(DriverError::AttachLimit(message)) => Some(message.clone()),
            _ => None,
        });
        if let Some(message) = limit {
            self.reject(pod, PodFailure::new("VolumeAttachmentLimitExceeded", message));
        }
        let pod_ips = prepare::addresses(&self.agent, pod, observed);
        let report = prepare::volumes(&self.agent, pod, &self.referenced, pod_ips, sources).await;
        for failure in &report.failures {
            let text = format!("MountVolume.SetUp failed for volume {:?} : {}", failure.volume, failure.message);
            self.agent.recorder.pod(pod, EventKind::Warning, "FailedMount", text);
        }
        if !report.containers_can_start() {
            return Err(StartError::VolumesNotReady);
        }
        if let Some(drivers) = &self.agent.drivers {
            for record in report.ready.values() {
                drivers.local_expansions.start(pod, record);
            }
        }
        self.volumes = Some((report.ready, Instant::now()));
        Ok(())
    }

    /// Resolves the pod's claims, and sets up its remote volumes.
    async fn fetch_sources(&self, pod: &Arc<Pod>, images: BTreeMap<String, PulledImage>) -> FetchedSources {
        let (Some(drivers), Some(provisioner)) = (&self.agent.drivers, &self.agent.provisioner) else {
            return FetchedSources::default();
        };
        let config = &self.agent.config;
        let data_dir = &drivers.host.data_dir;
        let claims = Claims { client: &self.agent.client, node: &config.name, data_dir, provisioner, pod }.resolve().await;
        let remote = drivers.volumes.set_up_all(pod, &claims).await;
        FetchedSources { claims, images, remote }
    }
}
