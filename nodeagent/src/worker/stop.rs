//! Stops the containers of a pod: `preStop` hook, stop signal, grace period, kill. All hooks run at once, but sidecars get
//! their signals last, in reverse order (KEP-753).

use std::{collections::HashSet, time::Duration};

use futures::future::join_all;
use k8s_openapi::api::core::v1::Pod;
use parking_lot::Mutex;
use tokio::time::{Instant, timeout};
use tokio_util::sync::CancellationToken;
use trireme_containers::runtime::{ContainerStatus, RuntimeError};
use trireme_controlloop::EventKind;

use super::hooks::Hooks;
use crate::{
    context::AgentContext,
    pod::{
        model::{DeclaredContainer, Role, all_containers},
        observed::ObservedPod,
    },
    probe::handler::ProbeTarget,
};

/// The least time between the stop signal and the kill, however long the hook took.
pub const MIN_GRACE_PERIOD: Duration = Duration::from_secs(2);

/// The containers whose stop has begun, by id. A `preStop` hook runs only once, however often the stop is repeated.
#[derive(Debug, Default)]
pub struct StopAttempts(Mutex<HashSet<String>>);

impl StopAttempts {
    /// Records an attempt. Returns whether it is the first for this container.
    fn is_first(&self, id: &str) -> bool {
        self.0.lock().insert(id.to_owned())
    }

    /// Makes the next attempt the first one again, because the last one was cut off.
    pub fn forget(&self, id: &str) {
        self.0.lock().remove(id);
    }

    /// Forgets all other containers.
    pub fn retain(&self, existing: &[ContainerStatus]) {
        self.0.lock().retain(|id| existing.iter().any(|container| container.id == *id));
    }
}

/// Stops containers of one pod.
pub struct Stopper<'a> {
    pub agent: &'a AgentContext,
    pub pod: &'a Pod,
    /// The pod's address, for hooks.
    pub address: &'a str,
    pub attempts: &'a StopAttempts,
}

/// Stops all running containers. Failures of the runtime are logged; the caller checks what still runs.
pub async fn stop_all(agent: &AgentContext, pod: &Pod, observed: &ObservedPod, grace: Duration, attempts: &StopAttempts) {
    let all_declared = all_containers(pod);
    let address = observed.sandboxes.first().and_then(|sandbox| sandbox.addresses.first().copied());
    let address = address.unwrap_or(agent.config.node_ip).to_string();
    let stopper = &Stopper { agent, pod, address: &address, attempts };

    let running: Vec<_> = observed.running().map(|container| (container, CancellationToken::new())).collect();
    let mut stops = Vec::new();
    for (container, stopped) in &running {
        let earlier = running.iter().filter(|(other, _)| waits_for(&all_declared, container, other));
        let earlier_stopped = join_all(earlier.map(|(_, stopped)| stopped.cancelled()));
        stops.push(async move {
            log_failure(container, stopper.stop_after(&container.name, &container.id, grace, None, earlier_stopped).await);
            stopped.cancel();
        });
    }
    join_all(stops).await;
}

/// Whether `own` is a sidecar that may only be stopped after `other`. The spec has the sidecars in the order of their start, and
/// the regular containers after them.
fn waits_for(all_declared: &[DeclaredContainer<'_>], own: &ContainerStatus, other: &ContainerStatus) -> bool {
    match (position_in_spec(all_declared, own), position_in_spec(all_declared, other)) {
        (Some(own), Some(other)) => {
            all_declared[own].role == Role::Sidecar
                && other > own
                && matches!(all_declared[other].role, Role::Sidecar | Role::Regular)
        }
        _ => false,
    }
}

fn position_in_spec(all_declared: &[DeclaredContainer<'_>], container: &ContainerStatus) -> Option<usize> {
    all_declared.iter().position(|declared| declared.name() == container.name)
}

impl Stopper<'_> {
    /// Stops one container. `message` is the text of its Killing event.
    ///
    /// # Errors
    /// If the runtime fails.
    pub async fn stop(&self, name: &str, id: &str, grace: Duration, message: Option<String>) -> Result<(), RuntimeError> {
        self.stop_after(name, id, grace, message, std::future::ready(())).await
    }

    /// After the hook, waits for `earlier_stopped` as long as the grace period allows.
    async fn stop_after(
        &self,
        name: &str,
        id: &str,
        grace: Duration,
        message: Option<String>,
        earlier_stopped: impl Future,
    ) -> Result<(), RuntimeError> {
        let started = Instant::now();
        let Self { agent, pod, attempts, .. } = *self;
        if attempts.is_first(id) {
            let text = message.unwrap_or_else(|| format!("Stopping container {name}"));
            agent.recorder.container(pod, name, EventKind::Normal, "Killing", text);
            self.run_hook(name, id, grace).await;
        }
        if timeout(grace.saturating_sub(started.elapsed()), earlier_stopped).await.is_err() {
            tracing::debug!(container = name, "other containers exceeded the grace period; stopping the sidecar");
        }
        let left = grace.saturating_sub(started.elapsed()).max(MIN_GRACE_PERIOD.min(grace));
        agent.runtime.stop_container(id, left).await
    }

    async fn run_hook(&self, name: &str, id: &str, grace: Duration) {
        let all_declared = all_containers(self.pod);
        let container = all_declared.iter().find(|declared| declared.name() == name).map(|declared| &*declared.container);
        let hook = container.and_then(|container| Some((container, container.lifecycle.as_ref()?.pre_stop.as_ref()?)));
        let Some((container, hook)) = hook else { return };
        let target = ProbeTarget { runtime: &*self.agent.runtime, container, container_id: id, address: self.address };
        let hooks = Hooks { pod: self.pod, target, recorder: &self.agent.recorder };
        // The hook's own limit is longer, so that the end of the grace period does not count as its failure.
        match timeout(grace, hooks.run(hook, grace + MIN_GRACE_PERIOD)).await {
            Ok(Ok(())) => {}
            Ok(Err(error)) => {
                tracing::warn!(container = name, error = error.to_string(), "preStop hook failed; stopping the container");
                self.agent.recorder.container(self.pod, name, EventKind::Warning, "FailedPreStopHook", "PreStopHook failed");
            }
            Err(_) => tracing::warn!(container = name, "preStop hook exceeded the grace period; stopping the container"),
        }
    }
}

fn log_failure(container: &ContainerStatus, stopped: Result<(), RuntimeError>) {
    if let Err(error) = stopped {
        tracing::warn!(container = container.name, %error, "failed to stop a container; retrying");
    }
}
