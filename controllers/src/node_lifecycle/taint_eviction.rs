//! Deletes pods that do not, or no longer, tolerate the NoExecute taints of their node.
//!
//! Watches Pods and Nodes. The time of a pod on a tainted node counts from when this process first saw it.

use std::{collections::HashMap, sync::Arc, time::Duration};

use futures::future::BoxFuture;
use k8s_openapi::api::core::v1::{Node, Taint, Toleration};
use kube::Client;
use parking_lot::Mutex;
use tokio::time::Instant;
use tracing::info;
use trireme_controlloop::{
    Change, ControllerError, EventKind, Informer, Next, ObjectKey, Recorder, WorkQueue,
    meta::{is_deleting, name, uid},
};
use trireme_placement::{nodes::is_ready, pod_summary::PodSummary};
use trireme_primitives::clock::Clock;

use super::{
    pod_index::{PodIndex, node_of},
    taints::UNREACHABLE,
    tolerations::{TolerationTime, toleration_time},
};
use crate::{
    common::{
        disruption::{delete_disrupted, disruption},
        zones::held_pods::HeldPods,
    },
    context::ControllerContext,
};

/// The controller's name in logs and events.
pub const NAME: &str = "taint-eviction-controller";

const REASON: &str = "TaintManagerEviction";
/// How often to ask whether a pod is still held.
const HOLD_RECHECK_DELAY: Duration = Duration::from_secs(5);

struct Controller {
    client: Client,
    nodes: Arc<Informer<Node>>,
    pods: Arc<Informer<PodSummary>>,
    index: Arc<PodIndex>,
    queue: Arc<WorkQueue<ObjectKey>>,
    /// The UID of each pod that will be evicted, and since when its toleration time runs.
    timers: Mutex<HashMap<ObjectKey, (String, Instant)>>,
    held: HeldPods,
    recorder: Recorder,
    clock: Arc<dyn Clock>,
}

/// Starts the controller.
pub fn start(context: ControllerContext) -> BoxFuture<'static, ()> {
    let pods = context.informers.get::<PodSummary>();
    let controller = Arc::new(Controller {
        client: context.client.clone(),
        nodes: context.informers.get(),
        index: PodIndex::follow(pods.clone()),
        pods,
        queue: WorkQueue::new(NAME, context.seed),
        timers: Mutex::default(),
        held: context.held_pods.clone(),
        recorder: context.recorder.clone(),
        clock: context.clock.clone(),
    });
    context
        .control_loop(&controller, &controller.queue)
        .on(&controller.pods, Controller::pod_changed)
        .on(&controller.nodes, Controller::node_changed)
        .run(|controller, key| async move { controller.reconcile(&key).await })
}

/// The taints of a node that evict pods.
fn evicting_taints(node: &Node) -> Vec<Taint> {
    let taints = node.spec.iter().flat_map(|spec| spec.taints.iter().flatten());
    taints.filter(|taint| taint.effect == "NoExecute").cloned().collect()
}

impl Controller {
    fn pod_changed(&self, change: &Change<PodSummary>) {
        let pod = change.object();
        let key = ObjectKey::of(&**pod);
        if !self.taints_for(pod).is_empty() || self.timers.lock().contains_key(&key) {
            self.queue.add(key);
        }
    }

    fn taints_for(&self, pod: &PodSummary) -> Vec<Taint> {
        let node = node_of(pod).and_then(|node| self.nodes.get(&ObjectKey::new("", node)));
        node.map(|node| evicting_taints(&node)).unwrap_or_default()
    }

    fn node_changed(&self, change: &Change<Node>) {
        let changed = match change {
            Change::Updated { old, new } => evicting_taints(old) != evicting_taints(new),
            Change::Added(node) | Change::Deleted(node) => !evicting_taints(node).is_empty(),
        };
        if changed {
            for key in self.index.keys(name(&change.object().metadata)) {
                self.queue.add(key);
            }
        }
    }

    async fn reconcile(&self, key: &ObjectKey) -> Result<Next, ControllerError> {
        let Some(pod) = self.pods.get(key).filter(|pod| !is_deleting(&pod.metadata)) else {
            self.timers.lock().remove(key);
            return Ok(Next::Done);
        };
        let Some(remaining) = self.remaining(key, &pod) else { return Ok(Next::Done) };
        if !remaining.is_zero() {
            return Ok(Next::After(remaining));
        }
        if self.is_held(&pod) {
            return Ok(Next::After(HOLD_RECHECK_DELAY));
        }
        self.evict(key, &pod).await?;
        self.timers.lock().remove(key);
        Ok(Next::Done)
    }

    /// How long the pod may still stay; `None` if there is no limit.
    fn remaining(&self, key: &ObjectKey, pod: &PodSummary) -> Option<Duration> {
        let taints = self.taints_for(pod);
        let now = Instant::now();
        let pod_uid = uid(&pod.metadata);
        let mut timers = self.timers.lock();
        match toleration_time(&taints, tolerations(pod)) {
            TolerationTime::Unlimited => {
                if timers.remove(key).is_some() {
                    self.recorder.event(pod, EventKind::Normal, REASON, format!("Cancelling deletion of Pod {key}"));
                }
                None
            }
            TolerationTime::Limited(limit) => {
                let entry = timers.entry(key.clone()).or_insert_with(|| (pod_uid.to_owned(), now));
                if entry.0 != pod_uid {
                    *entry = (pod_uid.to_owned(), now);
                }
                // An end too far in the future to be represented never comes.
                entry.1.checked_add(limit).map(|end| end.saturating_duration_since(now))
            }
        }
    }

    /// Whether the pod stays because of its zone's policy. That does not protect it from other taints.
    fn is_held(&self, pod: &PodSummary) -> bool {
        let mut taints = self.taints_for(pod);
        taints.retain(|taint| taint.key != UNREACHABLE);
        // The hold ends when the node is ready, and the node loses its taint only a moment later.
        let node = node_of(pod).and_then(|node| self.nodes.get(&ObjectKey::new("", node)));
        let is_kept = self.held.is_kept(uid(&pod.metadata)) || node.is_some_and(|node| is_ready(&node));
        is_kept && toleration_time(&taints, tolerations(pod)) == TolerationTime::Unlimited
    }

    async fn evict(&self, key: &ObjectKey, pod: &PodSummary) -> Result<(), ControllerError> {
        info!(pod = %key, "evicting a pod from a tainted node");
        let message = "Taint manager: deleting due to NoExecute taint";
        delete_disrupted(&self.client, pod, disruption("DeletionByTaintManager", message, self.clock.now())).await?;
        self.recorder.event(pod, EventKind::Normal, REASON, format!("Marking for deletion Pod {key}"));
        Ok(())
    }
}

fn tolerations(pod: &PodSummary) -> &[Toleration] {
    pod.spec.as_ref().and_then(|spec| spec.tolerations.as_deref()).unwrap_or_default()
}
