//! Admits a pod to the node before anything of it starts, or rejects the pod.

use std::{sync::Arc, time::Duration};

use futures::future::join_all;
use k8s_openapi::api::core::v1::{Node, Pod};
use kube::Api;
use tokio::time::{sleep, timeout};

use trireme_controlloop::EventKind;

use super::state::{Interrupted, Progress, Worker};
use crate::{
    context::AgentContext,
    latch::Latch,
    pod::{
        admission::NodeView,
        allocation::Allocation,
        ledger::{Admitted, KillRequest, PREEMPTION_MESSAGE},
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
    /// Invariant: a pod is checked once. A start time in its status shows that the check is over, whatever has happened to the
    /// node since. A rejected pod has one too, but its phase keeps it from starting.
    pub fn adopt_if_started(&mut self) {
        let pod = Arc::clone(&self.last_seen_pod);
        if pod.status.as_ref().is_some_and(|status| status.start_time.is_some()) {
            self.adopt(&pod);
        }
    }

    fn adopt(&mut self, pod: &Arc<Pod>) {
        self.tracked.allocation = Allocation::restore(pod, self.pod_dir().as_deref());
        self.is_admitted = true;
        self.agent.ledger.admit_unchecked(&self.allocated(pod));
        self_fencing::pods::adopt(&self.agent, pod);
    }

    /// The pod as it may run: with the allocated resources instead of the desired ones.
    pub fn allocated(&self, pod: &Arc<Pod>) -> Arc<Pod> {
        if self.is_admitted { self.tracked.allocation.apply(pod) } else { Arc::clone(pod) }
    }

    /// Brings the pod's reservation up to date. Depending on the pod, this does one of the following:
    ///
    /// - It admits a new pod, or rejects it. This may wait for other pods to stop.
    /// - It does the next step of a resize.
    /// - It records the failure of a pod that the node has decided to kill. The next plan then terminates the pod.
    ///
    /// Only a resize changes anything in the runtime. So all other cases return [`Progress::Unchanged`], and the caller goes on
    /// to plan with what it has observed. A rejection is no error here: it is recorded in `tracked.failure`.
    pub async fn admit_or_resize(
        &mut self,
        pod: &Arc<Pod>,
        observed: &ObservedPod,
        kill_request: Option<Box<KillRequest>>,
    ) -> Result<Progress, Interrupted> {
        if !self.is_admitted && !observed.sandboxes.is_empty() {
            // An earlier agent has started the pod and could not report it.
            self.adopt(pod);
        }
        let view = PodView { pod, observed, tracked: &self.tracked, now: self.agent.clock.now() };
        // Containers that have exited at the node's request have not finished their work.
        let was_being_killed = kill_request
            .as_ref()
            .is_some_and(|kill_request| pod.status.iter().any(|status| status.reason.as_deref() == Some(kill_request.reason)));
        if self.tracked.failure.is_some() || model::has_ended(pod) || (terminal_phase(view).is_some() && !was_being_killed) {
            return Ok(Progress::Unchanged);
        }
        match kill_request {
            Some(kill_request) => {
                self.tracked.failure = Some(PodFailure::new(kill_request.reason, kill_request.message));
                self.tracked.disruption = kill_request.disruption;
            }
            None if pod.metadata.deletion_timestamp.is_some() => {}
            // Boxed, so that the many workers that never get here stay small.
            None if self.is_admitted => return Box::pin(self.resize(pod, observed)).await,
            None => match self.interruptible(Box::pin(wait_for_admission(&self.agent, pod))).await? {
                Ok(()) => {
                    self.is_admitted = true;
                    self.tracked.allocation = Allocation::of(pod);
                }
                Err(refusal) => self.reject(pod, refusal),
            },
        }
        Ok(Progress::Unchanged)
    }

    pub fn reject(&mut self, pod: &Pod, refusal: PodFailure) {
        self.agent.recorder.pod(pod, EventKind::Warning, refusal.event_reason(), refusal.message.clone());
        self.tracked.failure = Some(PodFailure { message: format!("Pod was rejected: {}", refusal.message), ..refusal });
    }
}

/// Returns when the pod may start, or why it never will.
async fn wait_for_admission(agent: &AgentContext, pod: &Arc<Pod>) -> Result<(), PodFailure> {
    agent.ledger.initial_pods_counted.wait().await;
    let cached_node = agent.node.subscribe().wait_for(Option::is_some).await.ok().and_then(|node| node.clone());
    // The scheduler may have seen a newer Node. So the cached Node may admit a pod, but a rejection or a preemption is only
    // decided on a Node that was just read. Only a critical pod can preempt.
    let admitted = if let Some(node) = cached_node
        && !model::is_critical(pod)
        && let Ok(admitted) = try_admit(agent, pod, &node)
    {
        admitted
    } else {
        try_admit(agent, pod, &current_node(agent).await)?
    };
    for victim in &admitted.preempted {
        agent.recorder.pod(victim, EventKind::Warning, "Preempting", PREEMPTION_MESSAGE);
    }
    if !admitted.predecessors.is_empty() {
        agent.recorder.pod(pod, EventKind::Normal, "WaitingForPods", "Waiting for other pods on the node to stop");
        join_all(admitted.predecessors.iter().map(Latch::wait)).await;
    }
    Ok(())
}

fn try_admit(agent: &AgentContext, pod: &Arc<Pod>, node: &NodeView) -> Result<Admitted, PodFailure> {
    if agent.config.is_shutting_down() {
        return Err(PodFailure::new("NodeShutdown", "Pod was rejected as the node is shutting down."));
    }
    agent.ledger.admit(pod, node)
}

/// Reads the Node from the API, and retries until that succeeds.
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
