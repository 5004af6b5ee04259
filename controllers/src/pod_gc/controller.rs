//! The pod garbage collector: it checks all pods periodically and deletes those that [`selection`] finds. The pods of a node
//! that is out of service do not wait for the next period, since their volumes and replacements wait for them.

use std::{collections::HashMap, sync::Arc, time::Duration};

use futures::{StreamExt, future::BoxFuture};
use k8s_openapi::api::core::v1::Node;
use kube::{
    Api, Client,
    api::{DeleteParams, Preconditions},
};
use tokio::{
    sync::Notify,
    time::{Instant, sleep, timeout},
};
use tracing::{info, warn};
use trireme_controlloop::{
    Change, ControllerError, Informer, ObjectKey,
    error::{Doing, is_conflict, is_not_found},
    meta::{is_deleting, name, uid},
};
use trireme_placement::pod_summary::PodSummary;
use trireme_primitives::clock::Clock;

use super::selection;
use crate::{
    common::{disruption::disruption, pod_status::is_finished},
    context::ControllerContext,
    node_lifecycle::node_of,
};

/// The controller's name in logs and events.
pub const NAME: &str = "pod-garbage-collector";

/// How often all pods are checked.
const CHECK_INTERVAL: Duration = Duration::from_secs(20);
/// Pods that are evicted within this time share one early check.
const EARLY_CHECK_DELAY: Duration = Duration::from_millis(250);
const RETRY_DELAY: Duration = Duration::from_secs(1);
/// How long a node must be missing before its pods are deleted.
const QUARANTINE_TIME: Duration = Duration::from_secs(40);
const CONCURRENT_DELETIONS: usize = 16;

struct Collector {
    client: Client,
    nodes: Arc<Informer<Node>>,
    pods: Arc<Informer<PodSummary>>,
    clock: Arc<dyn Clock>,
    /// How many finished pods may be kept (`--terminated-pod-gc-threshold`).
    threshold: usize,
}

/// Starts the controller.
pub fn start(context: ControllerContext) -> BoxFuture<'static, ()> {
    let collector = Collector {
        client: context.client,
        nodes: context.informers.get(),
        pods: context.informers.get(),
        clock: context.clock,
        threshold: context.config.terminated_pod_threshold,
    };
    let shutdown = context.shutdown;
    Box::pin(async move {
        tokio::select! {
            () = shutdown.cancelled() => {}
            () = collector.run() => {}
        }
    })
}

/// The message of the condition that explains the deletion; `None` if the pod needs no such condition.
type DisruptionMessage = Option<&'static str>;

/// Whether the pod is terminating, and more than finalizers keep it.
fn awaits_its_node(pod: &PodSummary) -> bool {
    is_deleting(&pod.metadata) && pod.metadata.deletion_grace_period_seconds != Some(0)
}

impl Collector {
    async fn run(&self) {
        tokio::join!(self.nodes.synced(), self.pods.synced());
        // Since when each node that pods are bound to is missing.
        let mut missing: HashMap<String, Instant> = HashMap::new();
        let has_stranded_pods = self.watch_for_stranded_pods();
        loop {
            let pods = self.pods.list();
            let nodes = self.nodes.list();
            let pods = selection::candidates(pods, &nodes).await;
            let mut victims: Vec<(Arc<PodSummary>, DisruptionMessage)> = Vec::new();
            victims.extend(selection::surplus(&pods, self.threshold).into_iter().map(|pod| (pod, None)));
            victims.extend(selection::unscheduled(&pods).into_iter().map(|pod| (pod, None)));
            let stranded = selection::out_of_service(&pods, &nodes);
            victims.extend(stranded.iter().map(|pod| (pod.clone(), Some("PodGC: node is out of service"))));
            let orphaned = self.orphaned(&pods, &nodes, &mut missing).await;
            victims.extend(orphaned.into_iter().map(|pod| (pod, Some("PodGC: node no longer exists"))));
            futures::stream::iter(&victims)
                .for_each_concurrent(CONCURRENT_DELETIONS, |(pod, message)| async move {
                    if let Err(failure) = self.delete_pod(pod, *message).await {
                        warn!(pod = %ObjectKey::of(&**pod), error = %failure, "failed to delete the pod; retrying");
                    }
                })
                .await;
            // No change may follow a request that has failed.
            let pause = if stranded.iter().any(|pod| awaits_its_node(pod)) { RETRY_DELAY } else { CHECK_INTERVAL };
            if timeout(pause, has_stranded_pods.notified()).await.is_ok() {
                sleep(EARLY_CHECK_DELAY).await;
            }
        }
    }

    /// Notifies when a node that is off may have new terminating pods.
    fn watch_for_stranded_pods(&self) -> Arc<Notify> {
        let notify = Arc::new(Notify::new());
        let of_nodes = notify.clone();
        self.nodes.on_later_change_of(|node| selection::is_off(node).then_some(()), move || of_nodes.notify_one());
        let of_pods = notify.clone();
        let nodes = self.nodes.clone();
        self.pods.on_later_change(move |change| {
            let pod = change.object();
            if !awaits_its_node(pod) || matches!(change, Change::Deleted(_)) {
                return;
            }
            if node_of(pod).and_then(|node| nodes.get(&ObjectKey::new("", node))).is_some_and(|node| selection::is_off(&node)) {
                of_pods.notify_one();
            }
        });
        notify
    }

    /// The pods of nodes that have been missing for the quarantine time. A live read confirms that the node is gone.
    async fn orphaned(
        &self,
        pods: &[Arc<PodSummary>],
        nodes: &[Arc<Node>],
        missing: &mut HashMap<String, Instant>,
    ) -> Vec<Arc<PodSummary>> {
        let mut by_node: HashMap<String, Vec<Arc<PodSummary>>> = HashMap::new();
        for pod in selection::orphaned(pods, nodes) {
            by_node.entry(node_of(&pod).unwrap_or_default().to_owned()).or_default().push(pod);
        }
        missing.retain(|node, _| by_node.contains_key(node));
        let api: Api<Node> = Api::all(self.client.clone());
        let now = Instant::now();
        let mut orphaned = Vec::new();
        for (node, pods) in by_node {
            let since = *missing.entry(node.clone()).or_insert(now);
            if now.saturating_duration_since(since) < QUARANTINE_TIME {
                continue;
            }
            match api.get_opt(&node).await {
                Ok(None) => orphaned.extend(pods),
                Ok(Some(_)) => {}
                Err(failure) => warn!(node, error = %failure, "failed to look up the node; retrying"),
            }
        }
        orphaned
    }

    async fn delete_pod(&self, pod: &PodSummary, message: DisruptionMessage) -> Result<(), ControllerError> {
        let key = ObjectKey::of(pod);
        info!(pod = %key, node = node_of(pod), "deleting the pod");
        let api: Api<PodSummary> = Api::namespaced(self.client.clone(), &key.namespace);
        if !is_finished(pod) {
            let mut status = message.map(|message| disruption("DeletionByPodGC", message, self.clock.now())).unwrap_or_default();
            status["phase"] = "Failed".into();
            match pod.patch_status(&self.client, status).await {
                Err(failure) if is_not_found(&failure) => return Ok(()),
                outcome => outcome.doing(|| format!("marking pod {key} as failed"))?,
            }
        }
        let only_this_one = Preconditions { uid: Some(uid(&pod.metadata).to_owned()), resource_version: None };
        match api.delete(name(&pod.metadata), &DeleteParams::default().grace_period(0).preconditions(only_this_one)).await {
            Err(failure) if is_not_found(&failure) || is_conflict(&failure) => Ok(()),
            outcome => outcome.map(drop).doing(|| format!("deleting pod {key}")),
        }
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use http::Method;
    use serde_json::{Value, json};
    use trireme_controlloop::testing::FakeApi;

    use crate::testing::{RunningController, node};

    #[tokio::test(start_paused = true)]
    async fn pods_of_a_deleted_node_are_deleted_after_the_quarantine() {
        let api = FakeApi::default();
        api.add(node("a", Value::Null));
        api.add(node("b", Value::Null));
        for node in ["a", "b"] {
            api.add(json!({"apiVersion": "v1", "kind": "Pod", "metadata": {"name": format!("on-{node}"), "namespace": "n"},
                "spec": {"nodeName": node, "containers": []}, "status": {"phase": "Running"}}));
        }
        let running = RunningController::start(&api, super::NAME, super::start);
        tokio::time::sleep(Duration::from_secs(60)).await;
        assert_eq!(api.list("pods").len(), 2);
        api.fail(Method::DELETE, "/pods/", 500, 1);
        api.delete("nodes", "a", "Background");
        tokio::time::sleep(Duration::from_secs(39)).await;
        assert!(api.get("pods", "on-a").is_some());
        tokio::time::sleep(Duration::from_secs(62)).await;
        assert!(api.get("pods", "on-a").is_none() && api.get("pods", "on-b").is_some());
        assert_eq!(api.requests().iter().filter(|request| request.starts_with("PATCH")).count(), 1, "marked as failed once");
        running.stop().await;
    }
}
