//! Executes the steps that `plan` has decided on.

use std::{sync::Arc, time::Duration};

use k8s_openapi::api::core::v1::Pod;
use trireme_containers::runtime::ContainerStatus;
use trireme_controlloop::EventKind;

use super::{
    state::{Interrupted, Progress, Worker},
    stop::Stopper,
};
use crate::{
    pod::{
        backoff::go_duration,
        deadline, model,
        observed::ObservedPod,
        plan::PodAction,
        tracked::{WaitReason, Waiting},
    },
    setup::prepare,
};

impl Worker {
    /// Shows the containers that wait for their next start in the pod's status and in events.
    pub fn record_back_offs(&mut self, pod: &Pod, steps: &[PodAction]) {
        for step in steps {
            let PodAction::BackOff { name, delay } = step else { continue };
            let whole = model::display(&self.identity);
            let message = format!("back-off {} restarting failed container={name} pod={whole}", go_duration(*delay));
            let waiting = Waiting { reason: WaitReason::CrashLoopBackOff, message };
            let container = self.tracked.container(name);
            if container.waiting.as_ref() != Some(&waiting) {
                container.waiting = Some(waiting);
                let text = format!("Back-off restarting failed container {name} in pod {whole}");
                self.agent.recorder.container(pod, name, EventKind::Warning, "BackOff", text);
            }
        }
    }

    /// A container with a new image does not wait for the delays of the old image.
    pub fn reset_back_off_of_changed_images(&mut self, pod: &Pod) {
        let (Some(before), Some(after)) = (&self.last_seen_pod.spec, &pod.spec) else { return };
        let init_containers = before.init_containers.iter().flatten().zip(after.init_containers.iter().flatten());
        for (before, after) in init_containers.chain(before.containers.iter().zip(&after.containers)) {
            if before.image != after.image {
                let container = self.tracked.container(&after.name);
                container.restarts.reset();
                container.pulls.reset();
            }
        }
    }

    /// Executes the steps in their order, and returns whether the worker must look at the pod again at once. A step that fails
    /// does not stop the later ones; the next plan contains it again. Creating the sandbox ends the call, because the containers
    /// need its id.
    pub async fn execute(
        &mut self,
        pod: &Arc<Pod>,
        observed: &ObservedPod,
        steps: Vec<PodAction>,
    ) -> Result<Progress, Interrupted> {
        let mut progress = Progress::Unchanged;
        // The containers with an old instance that may still start. They get no new instance yet, as two would run then.
        let mut not_removed: Vec<String> = Vec::new();
        for step in steps {
            let step_progress = match step {
                PodAction::BackOff { .. } => Progress::Unchanged,
                PodAction::StopSandbox { id } => self.log_failure(self.agent.runtime.stop_sandbox(&id).await),
                PodAction::RunSandbox { attempt } => return self.run_sandbox(pod, attempt).await,
                PodAction::RemoveContainer { id } => {
                    let container = observed.containers.iter().find(|container| container.id == id);
                    if self.remove_container(observed, &id).await == Progress::Unchanged {
                        not_removed.extend(container.map(|container| container.name.clone()));
                    }
                    Progress::Unchanged
                }
                PodAction::RestartAll => Box::pin(self.restart_all(pod, observed)).await?,
                PodAction::RemoveSandbox { id } => {
                    self.log_failure(self.agent.runtime.remove_sandbox(&id).await);
                    Progress::Unchanged
                }
                PodAction::StartContainer { name, .. } if not_removed.contains(&name) => Progress::Unchanged,
                PodAction::KillContainer { id, message, grace_seconds } => {
                    let grace = grace_seconds.map_or_else(|| deadline::grace_period(pod), deadline::at_least_one_second);
                    self.kill(pod, observed, &id, message, grace).await?
                }
                PodAction::StartContainer { name, attempt, exited_at } => {
                    self.start_container(pod, observed, &name, attempt, exited_at).await?
                }
            };
            if step_progress == Progress::Changed {
                progress = Progress::Changed;
            }
        }
        Ok(progress)
    }

    async fn remove_container(&self, observed: &ObservedPod, id: &str) -> Progress {
        if self.log_failure(self.agent.runtime.remove_container(id).await) == Progress::Unchanged {
            return Progress::Unchanged;
        }
        if let Some(container) = observed.containers.iter().find(|container| container.id == id) {
            self.remove_log(container);
        }
        Progress::Changed
    }

    pub fn remove_log(&self, container: &ContainerStatus) {
        if let Some(Err(error)) = self.agent.logs.as_ref().map(|logs| logs.remove_container(container)) {
            tracing::warn!(log = %container.log_path.display(), %error, "failed to remove the log of a removed container");
        }
    }

    /// Stops an instance of a pod that continues.
    pub async fn kill(
        &mut self,
        pod: &Pod,
        observed: &ObservedPod,
        id: &str,
        message: String,
        grace: Duration,
    ) -> Result<Progress, Interrupted> {
        let Some(container) = observed.containers.iter().find(|container| container.id == id) else {
            return Ok(Progress::Unchanged);
        };
        self.tracked.allocation.restarting.insert(id.to_owned());
        let address = prepare::addresses(&self.agent, pod, observed).into_iter().next().unwrap_or_default();
        self.stop_container(pod, &container.name, id, &address, grace, message).await
    }

    /// Runs the `preStop` hook of a container instance, and stops it. `message` is the text of the Killing event.
    pub async fn stop_container(
        &self,
        pod: &Pod,
        name: &str,
        id: &str,
        address: &str,
        grace: Duration,
        message: String,
    ) -> Result<Progress, Interrupted> {
        let stopper = Stopper { agent: &self.agent, pod, address, attempts: &self.stop_attempts };
        let stopped = self.interruptible(stopper.stop(name, id, grace, Some(message))).await;
        if stopped.is_err() {
            // The hook may not have ended. The next stop of the container must run it again.
            self.stop_attempts.forget(id);
        }
        Ok(self.log_failure(stopped?))
    }
}
