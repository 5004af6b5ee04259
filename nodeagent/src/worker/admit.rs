//! Gets room on the node for a pod before anything of it starts, or rejects the pod.

use std::{sync::Arc, time::Duration};

use futures::future::join_all;
use k8s_openapi::api::core::v1::{Node, Pod};
use kube::Api;
use tokio::time::{sleep, timeout};
use tokio_util::sync::CancellationToken;
use trireme_controlloop::EventKind;

use super::state::{Interrupted, Progress, Worker};
use crate::{
    context::AgentContext,
    pod::{
        admission::NodeView,
        allocation::Allocation,
        ledger::{Ending, PREEMPTION_MESSAGE},
        model,
        observed::ObservedPod,
        plan::{PodView, terminal_phase},
        tracked::PodFailure,
    },
    self_fencing,
};

const REQUEST_TIMEOUT: Duration = Duration::from_secs(10);
const RETRY_DELAY: Duration = Duration::from_secs(2);

impl Worker {
    /// Invariant: a pod is checked once. Its start time shows that it has passed, whatever has happened to the node since.
    pub fn adopt_if_started(&mut self) {
        let pod = Arc::clone(&self.handled);
        if pod.status.as_ref().is_some_and(|status| status.start_time.is_some()) {
            self.adopt(&pod);
        }
    }

    fn adopt(&mut self, pod: &Arc<Pod>) {
        self.tracked.allocation = Allocation::restore(pod, self.pod_dir().as_deref());
        self.is_admitted = true;
        self.agent.ledger.keep(&self.allocated(pod));
        self_fencing::pods::adopt(&self.agent, pod);
    }

    /// The pod as it may run: with the allocated resources instead of the desired ones.
    pub fn allocated(&self, pod: &Arc<Pod>) -> Arc<Pod> {
        if self.is_admitted { self.tracked.allocation.apply(pod) } else { Arc::clone(pod) }
    }

    /// Admits or resizes a pod that should run, and notes the failure of one that the node ends.
    pub async fn allocate(
        &mut self,
        pod: &Arc<Pod>,
        observed: &ObservedPod,
        ending: Option<Box<Ending>>,
    ) -> Result<Progress, Interrupted> {
        if !self.is_admitted && !observed.sandboxes.is_empty() {
            // An earlier agent has started the pod and could not report it.
            self.adopt(pod);
        }
        let view = PodView { pod, observed, tracked: &self.tracked, now: self.agent.clock.now() };
        // Containers that have exited at the node's request have not finished their work.
        let was_ending =
            ending.as_ref().is_some_and(|ending| pod.status.iter().any(|status| status.reason.as_deref() == Some(ending.reason)));
        if self.tracked.failure.is_some() || model::has_ended(pod) || terminal_phase(view).is_some() && !was_ending {
            return Ok(Progress::None);
        }
        match ending {
            Some(ending) => {
                self.tracked.failure = Some(PodFailure::new(ending.reason, ending.message));
                self.tracked.disruption = ending.disruption;
            }
            None if pod.metadata.deletion_timestamp.is_some() => {}
            // Boxed, so that the many workers that never get here stay small.
            None if self.is_admitted => return Box::pin(self.resize(pod, observed)).await,
            None => match self.interruptible(Box::pin(wait_for_room(&self.agent, pod))).await? {
                Ok(()) => (self.is_admitted, self.tracked.allocation) = (true, Allocation::of(pod)),
                Err(refusal) => self.reject(pod, refusal),
            },
        }
        Ok(Progress::None)
    }

    pub fn reject(&mut self, pod: &Pod, refusal: PodFailure) {
        self.agent.recorder.pod(pod, EventKind::Warning, refusal.event_reason(), refusal.message.clone());
        self.tracked.failure = Some(PodFailure { message: format!("Pod was rejected: {}", refusal.message), ..refusal });
    }
}

/// Returns when the pod may start, or why it never will.
async fn wait_for_room(agent: &AgentContext, pod: &Arc<Pod>) -> Result<(), PodFailure> {
    let admit = |node: &NodeView| match agent.config.is_shutting_down() {
        true => Err(PodFailure::new("NodeShutdown", "Pod was rejected as the node is shutting down.")),
        false => agent.ledger.admit(pod, node),
    };
    agent.ledger.complete.cancelled().await;
    let known = agent.node.subscribe().wait_for(Option::is_some).await.ok().and_then(|node| node.clone());
    // The scheduler may have seen a newer Node, so no pod is rejected or preempted because of an old one.
    let admitted = match known.filter(|_| !model::is_critical(pod)).map(|node| admit(&node)) {
        Some(Ok(admitted)) => admitted,
        _ => admit(&current_node(agent).await)?,
    };
    for victim in &admitted.preempted {
        agent.recorder.pod(victim, EventKind::Warning, "Preempting", PREEMPTION_MESSAGE);
    }
    if !admitted.predecessors.is_empty() {
        agent.recorder.pod(pod, EventKind::Normal, "WaitingForPods", "Waiting for other pods on the node to stop");
        join_all(admitted.predecessors.iter().map(CancellationToken::cancelled)).await;
    }
    Ok(())
}

async fn current_node(agent: &AgentContext) -> NodeView {
    let nodes: Api<Node> = Api::all(agent.client.clone());
    loop {
        match timeout(REQUEST_TIMEOUT, nodes.get(&agent.config.name)).await {
            Ok(Ok(node)) => return NodeView::new(&node, agent.allocatable, agent.config.max_pods),
            Ok(Err(error)) => tracing::debug!(%error, "failed to get the Node for a pod's admission; retrying"),
            Err(_) => tracing::debug!("timed out while getting the Node for a pod's admission; retrying"),
        }
        sleep(RETRY_DELAY).await;
    }
}
