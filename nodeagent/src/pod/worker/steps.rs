//! Executes the steps that `plan` has decided on.

use std::{sync::Arc, time::Duration};

use k8s_openapi::api::{core::v1::Pod, node::v1::RuntimeClass};
use kube::Api;
use trireme_controlloop::EventKind;

use super::state::{Interrupted, Progress, Worker};
use crate::{
    node::reporter::NO_POD_CIDR,
    pod::{
        backoff::go_duration,
        deadline, hosts, model,
        observed::ObservedPod,
        plan::Step,
        prepare,
        stop::Stopper,
        sysctl,
        tracked::{PodFailure, Waiting},
    },
};

/// The only handler of a RuntimeClass that nodes have.
const DEFAULT_HANDLER: &str = "runc";

impl Worker {
    /// Shows the containers that wait for their next start in the pod's status and in events.
    pub fn record_back_offs(&mut self, pod: &Pod, steps: &[Step]) {
        for step in steps {
            let Step::BackOff { name, delay } = step else { continue };
            let whole = model::display(&self.identity);
            let message = format!("back-off {} restarting failed container={name} pod={whole}", go_duration(*delay));
            let waiting = Waiting { reason: "CrashLoopBackOff".to_owned(), message };
            let container = self.tracked.container(name);
            if container.waiting.as_ref() != Some(&waiting) {
                container.waiting = Some(waiting);
                let text = format!("Back-off restarting failed container {name} in pod {whole}");
                self.agent.recorder.container(pod, name, EventKind::Warning, "BackOff", text);
            }
        }
    }

    pub async fn execute(&mut self, pod: &Arc<Pod>, observed: &ObservedPod, steps: Vec<Step>) -> Result<Progress, Interrupted> {
        let mut progress = Progress::None;
        // The containers with an old instance that may still start. They get no new instance yet, as two would run then.
        let mut not_removed: Vec<String> = Vec::new();
        for step in steps {
            let made = match step {
                Step::BackOff { .. } => Progress::None,
                Step::StopSandbox { id } => self.log_failure(self.agent.runtime.stop_sandbox(&id).await),
                Step::RunSandbox { attempt } => return Ok(self.run_sandbox(pod, attempt).await),
                Step::RemoveContainer { id } => {
                    let container = observed.containers.iter().find(|container| container.id == id);
                    if self.remove_container(observed, &id).await == Progress::None {
                        not_removed.extend(container.map(|container| container.name.clone()));
                    }
                    Progress::None
                }
                Step::RemoveSandbox { id } => {
                    self.log_failure(self.agent.runtime.remove_sandbox(&id).await);
                    Progress::None
                }
                Step::StartContainer { name, .. } if not_removed.contains(&name) => Progress::None,
                Step::KillContainer { id, message, grace_seconds } => {
                    let grace = grace_seconds.map_or_else(|| deadline::grace_period(pod), deadline::at_least_one_second);
                    self.kill(pod, observed, &id, message, grace).await?
                }
                Step::StartContainer { name, attempt, exited_at } => {
                    self.start_container(pod, observed, &name, attempt, exited_at).await?
                }
            };
            if made == Progress::Made {
                progress = Progress::Made;
            }
        }
        Ok(progress)
    }

    async fn remove_container(&self, observed: &ObservedPod, id: &str) -> Progress {
        if self.log_failure(self.agent.runtime.remove_container(id).await) == Progress::None {
            return Progress::None;
        }
        if let Some(container) = observed.containers.iter().find(|container| container.id == id)
            && let Some(Err(error)) = self.agent.logs.as_ref().map(|logs| logs.remove_container(container))
        {
            tracing::warn!(log = %container.log_path.display(), %error, "failed to remove the log of a removed container");
        }
        Progress::Made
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
        let Some(container) = observed.containers.iter().find(|container| container.id == id) else { return Ok(Progress::None) };
        self.tracked.allocation.restarting.insert(id.to_owned());
        let address = prepare::addresses(&self.agent, pod, observed).into_iter().next().unwrap_or_default();
        self.stop_container(pod, (&container.name, id), &address, grace, message).await
    }

    /// Runs the `preStop` hook of a container (name and id), and stops it. `message` is the text of the Killing event.
    pub async fn stop_container(
        &self,
        pod: &Pod,
        (name, id): (&str, &str),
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

    async fn run_sandbox(&mut self, pod: &Pod, attempt: u32) -> Progress {
        // PodSecurity does not ask a pod for Windows to drop its capabilities, so it must not run here.
        let other_os = model::spec(pod).os.as_ref().filter(|os| os.name != "linux").map(|_| PodFailure {
            reason: "PodOSNotSupported".into(),
            message: "Failed to admit pod as the OS field doesn't match node OS".to_owned(),
        });
        if let Some(forbidden) = other_os.or_else(|| sysctl::forbidden(pod, &self.agent.config.allowed_unsafe_sysctls)) {
            self.reject(pod, forbidden);
            return Progress::Made;
        }
        if model::spec(pod).host_users == Some(false) {
            let text =
                "Failed to create pod sandbox: can't set `spec.hostUsers: false`, runtime does not support user namespaces";
            self.agent.recorder.pod(pod, EventKind::Warning, "FailedCreatePodSandBox", text);
            return Progress::None;
        }
        let has_range = self.pod_cidrs.borrow_and_update().is_some() || !self.agent.runtime.needs_pod_cidrs();
        if !has_range && !model::host_network(pod) {
            let text = format!("network is not ready: {NO_POD_CIDR}");
            self.agent.recorder.pod(pod, EventKind::Warning, "NetworkNotReady", text);
            return Progress::None;
        }
        if attempt > 0 {
            let text = "Pod sandbox changed, it will be killed and re-created.";
            self.agent.recorder.pod(pod, EventKind::Normal, "SandboxChanged", text);
        }
        if let Err(error) = self.check_runtime_class(pod).await.and(self.check_names(pod).await) {
            let text = format!("Failed to create pod sandbox: {error}");
            self.agent.recorder.pod(pod, EventKind::Warning, "FailedCreatePodSandBox", text);
            return Progress::None;
        }
        let config = prepare::sandbox_config(&self.agent, pod, attempt);
        if let Some(logs) = &self.agent.logs {
            logs.add_pod(&self.identity);
        }
        match self.agent.runtime.run_sandbox(&config).await {
            Ok(_) => Progress::Made,
            Err(error) => {
                let text = format!("Failed to create pod sandbox: {error}");
                self.agent.recorder.pod(pod, EventKind::Warning, "FailedCreatePodSandBox", text);
                Progress::None
            }
        }
    }

    /// Another handler usually stands for stronger isolation, so its pods must not run with the default one.
    async fn check_runtime_class(&self, pod: &Pod) -> Result<(), String> {
        let Some(name) = &model::spec(pod).runtime_class_name else { return Ok(()) };
        match Api::<RuntimeClass>::all(self.agent.client.clone()).get(name).await {
            Ok(class) if class.handler == DEFAULT_HANDLER => Ok(()),
            Ok(class) => Err(format!("no runtime for {:?} is configured", class.handler)),
            Err(error) => Err(format!("failed to get RuntimeClass {name:?}: {error}")),
        }
    }

    /// Checks the pod's host name and DNS settings, and records events about them. Simulated pods have neither.
    async fn check_names(&self, pod: &Pod) -> Result<(), String> {
        let Some(services) = &self.agent.services else { return Ok(()) };
        services.listed().await?;
        for warning in prepare::pod_dns(&self.agent, pod).warnings {
            self.agent.recorder.pod(pod, EventKind::Warning, warning.reason, warning.message);
        }
        if model::host_network(pod) {
            return Ok(());
        }
        hosts::kernel_hostname(pod, &self.agent.config.cluster_domain).map(drop)
    }
}
