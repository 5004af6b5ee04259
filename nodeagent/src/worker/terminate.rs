//! Stops a pod and removes what is left of it on the node.

use std::{io, path::Path, pin::pin, sync::Arc, time::Duration};

use k8s_openapi::api::core::v1::Pod;
use tokio::{sync::watch, time::Instant};
use trireme_controlloop::EventKind;

use super::{
    publish::Deletion,
    state::{Finished, Worker},
    stop,
};
use crate::{
    log,
    pod::{desired::DesiredPod, model, observed::ObservedPod, tracked::Termination},
    volume,
};

impl Worker {
    /// Stops every container of the pod, then its sandbox, and publishes the final status.
    pub async fn terminate(&mut self, pod: &Arc<Pod>) -> Result<(), Finished> {
        self.tracked.termination = Some(Termination::Stopping);
        let observed = self.stop_everything(pod).await?;
        self.tracked.termination = Some(Termination::Stopped);
        self.retry = None;
        self.queue_status(pod, &observed);
        Ok(())
    }

    /// Stops the containers, then the sandbox, and returns when nothing of the pod runs. If the pod gets a shorter grace period
    /// meanwhile, that period starts then. Failed stops are repeated within the grace period. After it, the sandbox is stopped
    /// with everything in it.
    async fn stop_everything(&mut self, pod: &Arc<Pod>) -> Result<ObservedPod, Finished> {
        self.probes.keep_readiness_only();
        let agent = Arc::clone(&self.agent);
        let attempts = Arc::clone(&self.stop_attempts);
        let mut grace = self.desired.borrow().grace_period();
        let mut started = Instant::now();
        loop {
            let Some(observed) = self.observe_or_pause(pod).await? else { continue };
            self.publish_with_probes(pod, &observed);
            let left = grace.saturating_sub(started.elapsed());
            let mut stopping = pin!(stop::stop_all(&agent, pod, &observed, left, &attempts));
            let mut shortened = pin!(shorter_grace_period(self.desired.clone(), grace, started));
            let has_shorter_grace = loop {
                tokio::select! {
                    () = self.shutdown.cancelled() => return Err(Finished),
                    () = &mut stopping => break false,
                    () = &mut shortened => break true,
                    () = self.wake.notified() => {}
                }
                // A container has exited, or a readiness probe has a new result.
                if let Ok(now) = self.observe(pod).await {
                    self.publish_with_probes(pod, &now);
                }
            };
            if has_shorter_grace {
                grace = self.desired.borrow().grace_period();
                started = Instant::now();
                continue;
            }
            let Some(observed) = self.observe_or_pause(pod).await? else { continue };
            if observed.running().next().is_some() && started.elapsed() < grace {
                self.pause().await?;
                continue;
            }
            for sandbox in &observed.sandboxes {
                self.log_failure(self.agent.runtime.stop_sandbox(&sandbox.id).await);
            }
            match self.observe(pod).await {
                Ok(observed) if observed.running().next().is_none() => {
                    self.probes.update(pod, &observed);
                    self.agent.ledger.release(&self.identity.uid);
                    return Ok(observed);
                }
                _ => self.pause().await?,
            }
        }
    }

    fn publish_with_probes(&mut self, pod: &Arc<Pod>, observed: &ObservedPod) {
        self.probes.update(pod, observed);
        self.tracked.probe_results = self.probes.results();
        self.queue_status(pod, observed);
    }

    /// Returns the pod's state, or `None` after a pause if the runtime has failed.
    async fn observe_or_pause(&mut self, pod: &Pod) -> Result<Option<ObservedPod>, Finished> {
        match self.observe(pod).await {
            Ok(observed) => Ok(Some(observed)),
            Err(error) => {
                tracing::warn!(pod = model::display(&self.identity), %error, "failed to read the pod's state; retrying");
                self.pause().await?;
                Ok(None)
            }
        }
    }

    /// Removes the pod's volumes and frees its devices. Then lets the publisher delete the pod from the API.
    pub async fn allow_deletion(&mut self, pod: &Pod) {
        let is_removed = self.remove_files(pod, volume::removal::tear_down).await;
        // As with the kubelet, a pod does not wait for NodeUnstageVolume. Housekeeping repeats the call.
        let drivers = self.agent.drivers.as_ref();
        if is_removed || drivers.is_some_and(|drivers| drivers.waits_only_for_unstaging(&self.identity.uid)) {
            self.status_updates.send_if_modified(|update| {
                let changed = update.deletion != Deletion::Due;
                update.deletion = Deletion::Due;
                changed
            });
        }
    }

    /// Frees the volumes and devices of a pod that has ended and stays in the API. Its termination messages stay.
    pub async fn release_volumes(&mut self, pod: &Pod) {
        self.remove_files(pod, volume::removal::release).await;
    }

    /// Whether the drivers have taken back all that the pod had. If not, an event says why.
    async fn release_from_drivers(&mut self, pod: &Pod) -> bool {
        let Some(drivers) = &self.agent.drivers else { return true };
        let Some(released) = self.shutdown.run_until_cancelled(drivers.release(&self.identity.uid)).await else { return false };
        self.queue_withheld_phase();
        let Err(error) = released else { return true };
        self.agent.recorder.pod(pod, EventKind::Warning, error.event_reason(), error.to_string());
        self.retry_soon();
        false
    }

    /// Returns whether the pod no longer holds any volume.
    async fn remove_files(&mut self, pod: &Pod, remove: fn(&Path, &str) -> io::Result<()>) -> bool {
        if !self.release_from_drivers(pod).await {
            return false;
        }
        let Some(data_dir) = self.agent.config.data_dir.clone() else { return true };
        let uid = self.identity.uid.clone();
        let work = trireme_system::spawn_blocking(move || remove(&data_dir, &uid));
        match work.await {
            Ok(Ok(())) => true,
            Ok(Err(error)) => {
                tracing::warn!(pod = model::display(&self.identity), %error, "failed to remove the pod's volumes");
                self.agent.recorder.pod(pod, EventKind::Warning, "FailedUnmount", error.to_string());
                // As with the kubelet, files that no volume accounts for keep the pod's directory, but not the pod.
                error.kind() == io::ErrorKind::DirectoryNotEmpty
            }
            Err(_) => false,
        }
    }

    /// Removes everything of a pod that is gone from the API.
    pub async fn clean_up(&mut self, pod: &Arc<Pod>) -> Result<(), Finished> {
        if self.tracked.termination != Some(Termination::Stopped) {
            self.tracked.termination = Some(Termination::Stopping);
            self.stop_everything(pod).await?;
            self.tracked.termination = Some(Termination::Stopped);
        }
        if let Ok(observed) = self.observe(pod).await {
            for sandbox in &observed.sandboxes {
                self.log_failure(self.agent.runtime.remove_sandbox(&sandbox.id).await);
            }
        }
        self.remove_files(pod, volume::removal::tear_down).await;
        if let Some(Err(error)) = self.agent.logs.as_ref().map(|logs| logs.remove_pod(&log::dirs::dir_name(&self.identity))) {
            tracing::warn!(pod = model::display(&self.identity), %error, "failed to remove the pod's logs");
        }
        Err(Finished)
    }
}

/// Returns when the pod's grace period has become shorter than what is left of `grace`.
async fn shorter_grace_period(mut desired: watch::Receiver<DesiredPod>, grace: Duration, started: Instant) {
    if desired.wait_for(|desired| desired.grace_period() < grace.saturating_sub(started.elapsed())).await.is_err() {
        std::future::pending::<()>().await;
    }
}
