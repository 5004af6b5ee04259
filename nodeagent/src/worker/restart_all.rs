//! `RestartAllContainers`: removes the containers of a pod, so that they all start again in the same sandbox, with the same
//! volumes.

use std::time::Duration;

use futures::future::join_all;
use k8s_openapi::api::core::v1::Pod;
use trireme_containers::runtime::{ContainerState, ContainerStatus};
use trireme_controlloop::EventKind;

use super::{
    state::{Interrupted, Progress, Worker},
    stop::MIN_GRACE_PERIOD,
};
use crate::pod::{model, model::Role, observed::ObservedPod, restart_rules::triggers};

/// These restarts have no back-off. The kubelet's are limited by how often it looks at its containers.
const MIN_RESTART_INTERVAL: Duration = Duration::from_secs(1);

impl Worker {
    /// The instances that ask for the restart go last, so that the next attempt, or the next agent, completes it.
    pub async fn restart_all(&mut self, pod: &Pod, observed: &ObservedPod) -> Result<Progress, Interrupted> {
        let all_declared = model::all_containers(pod);
        let takes_part =
            |name: &str| all_declared.iter().any(|declared| declared.name() == name && declared.role != Role::Ephemeral);
        let triggers: Vec<&ContainerStatus> = triggers(pod, observed).collect();
        // The oldest first, so that `removed` ends with the newest.
        let mut instances: Vec<_> = observed.containers.iter().rev().filter(|instance| takes_part(&instance.name)).collect();
        instances.sort_by_key(|instance| triggers.iter().any(|trigger| trigger.id == instance.id));

        let agent = &self.agent;
        // No `preStop` hook runs.
        let stops = instances.iter().filter(|instance| instance.state == ContainerState::Running).map(|instance| {
            agent.recorder.container(pod, &instance.name, EventKind::Normal, "Killing", "killing");
            agent.runtime.stop_container(&instance.id, MIN_GRACE_PERIOD)
        });
        let age =
            triggers.first().and_then(|trigger| Duration::try_from(agent.clock.now().duration_since(trigger.created_at)).ok());
        let pause = tokio::time::sleep(MIN_RESTART_INTERVAL.saturating_sub(age.unwrap_or_default()));
        let (stopped, ()) = self.interruptible(futures::future::join(join_all(stops), pause)).await?;
        if self.log_failure(stopped.into_iter().collect()) == Progress::Unchanged {
            return Ok(Progress::Unchanged);
        }
        for instance in instances {
            if self.log_failure(self.agent.runtime.remove_container(&instance.id).await) == Progress::Unchanged {
                return Ok(Progress::Unchanged);
            }
            let tracked = self.tracked.container(&instance.name);
            tracked.waiting = None;
            // The newest log stays for collectors until the next restart.
            if let Some(older) = tracked.removed.replace(Box::new(instance.clone())) {
                self.remove_log(&older);
            }
        }
        Ok(Progress::Changed)
    }
}
