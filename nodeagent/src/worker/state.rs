//! The state of a worker, and what all its steps need: reading the runtime, publishing the status, and stopping in time.

use std::{future::Future, path::PathBuf, sync::Arc, time::Duration};

use k8s_openapi::api::core::v1::{Pod, PodStatus};
use tokio::{
    sync::{Notify, watch},
    time::Instant,
};
use tokio_util::sync::CancellationToken;
use trireme_containers::runtime::{ContainerState, ContainerStatus, PodIdentity, RuntimeError};

use super::{publish::StatusUpdate, stop::StopAttempts, termination_message};
use crate::{
    context::AgentContext,
    pod::{
        desired::DesiredPod,
        model,
        model::compact,
        observed::ObservedPod,
        plan::PodView,
        status,
        tracked::{TrackedPod, Waiting},
    },
    probe::manager::Probes,
    references::objects::ReferencedData,
    setup::prepare,
    volume,
    volume::setup::PodVolumes,
};

/// In a new namespace, a pod can arrive a moment before its service account and the root CA.
const FIRST_RETRY: Duration = Duration::from_millis(250);

pub(super) struct Worker {
    pub agent: Arc<AgentContext>,
    pub identity: PodIdentity,
    pub desired: watch::Receiver<DesiredPod>,
    pub wake: Arc<Notify>,
    pub status_updates: watch::Sender<StatusUpdate>,
    /// Set when the node has addresses for pods.
    pub pod_cidrs: watch::Receiver<Option<Vec<String>>>,
    pub tracked: TrackedPod,
    /// Whether the pod has a reservation in the ledger.
    pub is_admitted: bool,
    /// Whether the worker has created a sandbox, and has not tried to start a container in it yet.
    pub is_sandbox_new: bool,
    /// The last status that the worker has generated.
    pub last_status: Option<Arc<PodStatus>>,
    /// The version of the pod that the worker looked at last. The next version is compared with it to find relevant changes.
    pub last_seen_pod: Arc<Pod>,
    pub probes: Probes,
    pub stop_attempts: Arc<StopAttempts>,
    /// The ConfigMaps, Secrets and tokens of the pod, as last fetched.
    pub referenced: Arc<ReferencedData>,
    /// The volumes, and when they were last updated.
    pub volumes: Option<(PodVolumes, Instant)>,
    /// The next delay while the pod waits for its volumes or devices. It doubles each time.
    pub retry: Option<Duration>,
    /// The final phase, while the pod's claims are still prepared.
    pub withheld_phase: Option<String>,
    pub shutdown: CancellationToken,
}

/// Why a step was cancelled.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Interrupted {
    /// The agent shuts down.
    Shutdown,
    /// The pod was deleted, or the node has decided to kill it, so the step is not needed.
    PodStopping,
}

/// Why a container has not started.
pub(super) enum StartError {
    Interrupted(Interrupted),
    /// A volume could not be set up, and the event `FailedMount` has said why. The container stays in `ContainerCreating`.
    VolumesNotReady,
    /// The container's status shows this reason and message.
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

/// The worker has nothing left to do.
pub(super) struct Finished;

/// Whether the worker must look at the pod again at once after a step.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Progress {
    /// The worker must observe the pod again at once.
    Changed,
    /// The worker need not start over. The step may have failed, and may have changed the runtime, as a removal does.
    Unchanged,
}

impl Worker {
    pub async fn observe(&mut self, pod: &Pod) -> Result<ObservedPod, RuntimeError> {
        let (sandboxes, containers) = self.agent.runtime.pod_state(&self.identity).await?;
        let observed = ObservedPod::new(sandboxes, containers);
        self.stop_attempts.retain(&observed.containers);
        self.tracked.allocation.restarting.retain(|id| observed.containers.iter().any(|container| container.id == *id));
        self.tracked.termination_messages.retain(|id, _| observed.containers.iter().any(|container| container.id == *id));
        for container in observed.containers.iter().filter(|container| container.state == ContainerState::Exited) {
            if !self.tracked.termination_messages.contains_key(&container.id) {
                let message = self.termination_message(pod, container);
                self.tracked.termination_messages.insert(container.id.clone(), message);
                self.agent.counters.count_termination(pod, container);
            }
        }
        Ok(observed)
    }

    fn termination_message(&self, pod: &Pod, container: &ContainerStatus) -> String {
        let Some(dir) = self.pod_dir() else { return container.message.clone() };
        let mut log = prepare::termination_log(&dir, &container.name, container.attempt);
        if !log.exists() {
            // The name up to Trireme 0.3.
            log.set_file_name(format!("{}.termination", container.attempt));
        }
        let message = termination_message::from_file(&log);
        let all_declared = model::all_containers(pod);
        let declared = all_declared.iter().find(|declared| declared.name() == container.name);
        let falls_back = declared.and_then(|declared| declared.container.termination_message_policy.as_deref())
            == Some("FallbackToLogsOnError");
        let message = if message.is_empty() && falls_back && container.exit_code != 0 {
            termination_message::from_log(&container.log_path)
        } else {
            message
        };
        termination_message::combine(&container.message, &message, all_declared.len())
    }

    pub fn pod_dir(&self) -> Option<PathBuf> {
        self.agent.config.data_dir.as_deref().map(|dir| volume::pod_directory(dir, &self.identity.uid))
    }

    /// Generates the pod's status, and hands it to the publisher if it has changed. This does not wait for the API: the publisher
    /// writes the newest status in the background.
    pub fn queue_status(&mut self, pod: &Pod, observed: &ObservedPod) {
        let view = PodView { pod, observed, tracked: &self.tracked, now: self.agent.clock.now() };
        let previous = self.last_status.as_deref().or(pod.status.as_ref());
        let mut status = status::generate(view, &self.agent.facts, previous);
        // With a final phase, the control plane gives the devices of the pod's claims to other pods.
        if matches!(status.phase.as_deref(), Some("Succeeded" | "Failed")) && self.has_prepared_claims() {
            let kept = previous.and_then(|previous| previous.phase.as_deref()).unwrap_or("Pending");
            self.withheld_phase = status.phase.replace(kept.to_owned());
        }
        if self.last_status.as_deref() != Some(&status) {
            let leaves_pending = previous.is_none_or(is_pending) && !is_pending(&status);
            if leaves_pending && let Some(seen) = self.tracked.start_time {
                self.agent.counters.observe_start(view.now.duration_since(seen).as_secs_f64());
            }
            let status = compact(&status);
            self.last_status = Some(Arc::clone(&status));
            self.status_updates.send_modify(|update| update.status = Some(status));
        }
    }

    /// Queues the final phase that [`Self::queue_status`] has withheld, once the pod's claims are unprepared.
    pub fn queue_withheld_phase(&mut self) {
        if self.has_prepared_claims() {
            return;
        }
        let (Some(phase), Some(last)) = (self.withheld_phase.take(), self.last_status.as_deref()) else { return };
        let status = Arc::new(PodStatus { phase: Some(phase), ..last.clone() });
        self.last_status = Some(Arc::clone(&status));
        self.status_updates.send_modify(|update| update.status = Some(status));
    }

    fn has_prepared_claims(&self) -> bool {
        self.agent.drivers.as_ref().is_some_and(|drivers| drivers.devices.has_claims(&self.identity.uid))
    }

    /// Does work that may take long. Cancels it when the agent shuts down or the pod must stop.
    pub async fn interruptible<T>(&self, work: impl Future<Output = T>) -> Result<T, Interrupted> {
        tokio::select! {
            () = self.shutdown.cancelled() => Err(Interrupted::Shutdown),
            () = wait_until_pod_must_stop(self.desired.clone()) => Err(Interrupted::PodStopping),
            result = work => Ok(result),
        }
    }

    /// Makes the worker try again soon, and then less and less often.
    pub fn retry_soon(&mut self) {
        self.retry.get_or_insert(FIRST_RETRY);
    }

    /// Waits a second before an attempt is repeated.
    pub async fn pause(&self) -> Result<(), Finished> {
        tokio::select! {
            () = self.shutdown.cancelled() => Err(Finished),
            () = tokio::time::sleep(Duration::from_secs(1)) => Ok(()),
        }
    }

    /// Logs an error of the runtime. A call without an error counts as progress.
    pub fn log_failure(&self, result: Result<(), RuntimeError>) -> Progress {
        match result {
            Ok(()) => Progress::Changed,
            Err(error) => {
                tracing::warn!(pod = model::display(&self.identity), %error, "the runtime failed; retrying");
                Progress::Unchanged
            }
        }
    }
}

fn is_pending(status: &PodStatus) -> bool {
    status.phase.as_deref().is_none_or(|phase| phase == "Pending")
}

/// Returns when the pod is deleted or marked for deletion, or the node decides to kill it.
async fn wait_until_pod_must_stop(mut desired: watch::Receiver<DesiredPod>) {
    if desired.wait_for(DesiredPod::must_stop).await.is_err() {
        std::future::pending::<()>().await;
    }
}
