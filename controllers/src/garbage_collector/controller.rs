//! The garbage collector controller: it feeds the graph and processes the work that the graph returns.

use std::{collections::HashSet, sync::Arc, time::Duration};

use futures::future::BoxFuture;
use k8s_openapi::{
    api::core::v1::ObjectReference,
    apimachinery::pkg::apis::meta::v1::{ObjectMeta, OwnerReference},
};
use kube::api::PropagationPolicy;
use parking_lot::Mutex;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;
use tracing::{debug, warn};
use trireme_controlloop::{
    ControllerError, EventKind, Informers, Next, Recorder, WorkQueue,
    discovery::{Scope, discover},
    run_workers,
};

use super::{
    decision::{Decision, Dependents, OwnerState, decide},
    graph::{FOREGROUND_FINALIZER, Graph, GraphNode, Identity, ORPHAN_FINALIZER, Work},
    live_objects::LiveObjects,
    monitors::{Monitors, Observer, SyncStatus},
};
use crate::context::ControllerContext;

/// The controller's name in logs and events.
pub const NAME: &str = "garbage-collector-controller";

/// How often to check whether the caches are complete.
const SYNC_POLL_INTERVAL: Duration = Duration::from_millis(250);
/// How long to wait until every resource is listed before anything is deleted. After that, a resource that cannot be listed does
/// not block the others: owners are looked up live before a deletion (Kubernetes' `initialSyncTimeout`).
const INITIAL_SYNC_TIMEOUT: Duration = Duration::from_secs(30);
/// When to check an object again whose owner exists but was not seen by a watch.
const UNSEEN_OWNER_RECHECK_DELAY: Duration = Duration::from_secs(60);
const DISCOVERY_RETRY_DELAY: Duration = Duration::from_secs(1);
/// CRDs often come by the dozen.
const DISCOVERY_MIN_INTERVAL: Duration = Duration::from_millis(200);
/// A discovery takes longer with each CRD. While they keep coming, it gets a tenth of the time, but runs at least this often.
const DISCOVERY_SHARE_DIVISOR: u32 = 10;
const DISCOVERY_BUSY_INTERVAL: Duration = Duration::from_secs(5);
/// The size of the cache of deleted owners. UIDs are never reused, so the limit is only for memory.
const MAX_ABSENT_OWNERS: usize = 4096;

/// The API version, kind, namespace, name and UID of an owner.
type OwnerKey = (String, String, String, String, String);

struct Controller {
    live: LiveObjects,
    graph: Mutex<Graph>,
    queue: Arc<WorkQueue<Work>>,
    sync_status: Arc<SyncStatus>,
    started: Instant,
    /// Owners that a live read has shown to be gone.
    absent: Mutex<HashSet<OwnerKey>>,
    recorder: Recorder,
}

impl Observer for Controller {
    fn seen(&self, node: GraphNode) {
        let work = self.graph.lock().apply(node);
        self.add_all(work);
    }

    fn gone(&self, uid: &str) {
        let work = self.graph.lock().remove(uid);
        self.add_all(work);
    }

    fn crd_gone(&self, name: &str) {
        self.live.note_deleted_crd(name);
    }
}

/// Starts the controller.
pub fn start(context: ControllerContext) -> BoxFuture<'static, ()> {
    let controller = Arc::new(Controller {
        live: LiveObjects::new(context.client.clone()),
        graph: Mutex::default(),
        queue: WorkQueue::new(NAME, context.seed),
        sync_status: Arc::default(),
        started: Instant::now(),
        absent: Mutex::default(),
        recorder: context.recorder,
    });
    // Each item takes a few requests, one after another, so there are more workers than in other controllers.
    let workers = context.config.workers.saturating_mul(4);
    let informers = context.informers;
    let interval = context.config.discovery_interval;
    let shutdown = context.shutdown;
    Box::pin(async move {
        let queue = controller.queue.clone();
        let worker = controller.clone();
        let work = run_workers(queue, workers, shutdown.clone(), move |work| {
            let controller = worker.clone();
            async move { controller.reconcile(work).await }
        });
        tokio::join!(work, watch_resources(controller, informers, interval, shutdown));
    })
}

/// Repeats discovery, early if a CustomResourceDefinition changes, and runs a monitor for each resource.
async fn watch_resources(controller: Arc<Controller>, informers: Informers, interval: Duration, shutdown: CancellationToken) {
    let mut monitors =
        Monitors::new(controller.live.client.clone(), informers, controller.clone(), controller.sync_status.clone());
    let watch = async {
        loop {
            let began = Instant::now();
            let delay = match discover(&controller.live.client).await {
                Ok(discovery) => {
                    for (version, failure) in &discovery.failures {
                        warn!(version, error = failure, "failed to read the resources of an API group; retrying");
                    }
                    controller.live.update_discovery(discovery.clone());
                    monitors.reconcile(&discovery, began);
                    if discovery.failures.is_empty() { interval } else { DISCOVERY_RETRY_DELAY.max(interval / 10) }
                }
                Err(failure) => {
                    warn!(error = %failure, "discovery failed; retrying");
                    DISCOVERY_RETRY_DELAY
                }
            };
            let interval = (began.elapsed() * DISCOVERY_SHARE_DIVISOR).clamp(DISCOVERY_MIN_INTERVAL, DISCOVERY_BUSY_INTERVAL);
            let _ = tokio::time::timeout(delay, controller.sync_status.crds_changed()).await;
            tokio::time::sleep_until(began + interval).await;
        }
    };
    tokio::select! {
        () = shutdown.cancelled() => {}
        () = watch => {}
    }
}

impl Controller {
    fn add_all(&self, work: Vec<Work>) {
        for item in work {
            self.queue.add(item);
        }
    }

    async fn reconcile(&self, work: Work) -> Result<Next, ControllerError> {
        // An object that is not seen yet may be the owner or the dependent that decides. Nothing else could be processed
        // meanwhile.
        while !self.sync_status.all_synced() && self.started.elapsed() < INITIAL_SYNC_TIMEOUT {
            tokio::time::sleep(SYNC_POLL_INTERVAL).await;
        }
        let outcome = match work {
            Work::Delete(uid) => self.attempt_to_delete(&uid).await,
            // A dependent that is overlooked here would be deleted later.
            Work::Orphan(_) if self.awaits_new_kind() => Ok(Next::After(SYNC_POLL_INTERVAL)),
            Work::Orphan(_) if !self.sync_status.all_synced() => Ok(Next::Retry),
            Work::Orphan(uid) => self.orphan_dependents(&uid).await,
        };
        match outcome {
            Err(ControllerError::NotReady(why)) => {
                debug!(why, "a kind is not served; retrying");
                Ok(Next::Retry)
            }
            outcome => outcome,
        }
    }

    fn awaits_new_kind(&self) -> bool {
        self.sync_status.awaits_new_kind(INITIAL_SYNC_TIMEOUT)
    }

    /// Deletes the object if its owners are gone, or completes its foreground deletion if its dependents are gone.
    async fn attempt_to_delete(&self, uid: &str) -> Result<Next, ControllerError> {
        let (node, has_living_owners, dependents) = {
            let graph = self.graph.lock();
            let Some(node) = graph.node(uid).cloned() else { return Ok(Next::Done) };
            let dependents: Vec<GraphNode> = graph.dependents(uid).cloned().collect();
            let has_living_owners = graph.has_living_owners(&node);
            (node, has_living_owners, dependents)
        };
        if node.foreground {
            return self.complete_foreground(&node).await;
        }
        // An object that is being deleted needs no second deletion. Its dependents are checked when it is gone.
        if node.deleting || has_living_owners {
            return Ok(Next::Done);
        }
        let latest = self.live.metadata(&node.identity).await?;
        let Some(latest) = latest.filter(|latest| latest.uid.as_deref() == Some(uid)) else {
            self.gone(uid);
            return Ok(Next::Done);
        };
        let mut owners = Vec::new();
        for reference in latest.owner_references.clone().unwrap_or_default() {
            let Some(state) = self.owner_state(&node.identity, &reference).await? else { return Ok(Next::Done) };
            owners.push((reference, state));
        }
        if owners.is_empty() {
            return Ok(Next::Done);
        }
        let has_dependents = if dependents.is_empty() { Dependents::None } else { Dependents::Some };
        match decide(&owners, latest.finalizers.as_deref().unwrap_or_default(), has_dependents) {
            // The live read has found an owner that the watches have not shown. Until they do, its deletion could be missed.
            Decision::Nothing => Ok(Next::After(UNSEEN_OWNER_RECHECK_DELAY)),
            Decision::Keep(remaining) => {
                debug!(kind = node.identity.kind, name = node.identity.name, "removing references to owners that are gone");
                self.live.set_owners(&node.identity, &latest, &remaining).await?;
                Ok(Next::Done)
            }
            Decision::Delete(policy) => self.delete(&node, latest, policy, &dependents).await,
        }
    }

    async fn delete(
        &self,
        node: &GraphNode,
        latest: ObjectMeta,
        policy: PropagationPolicy,
        dependents: &[GraphNode],
    ) -> Result<Next, ControllerError> {
        let is_deadlocked = policy == PropagationPolicy::Foreground && dependents.iter().any(|dependent| dependent.foreground);
        if is_deadlocked && latest.owner_references.iter().flatten().any(|owner| owner.block_owner_deletion == Some(true)) {
            // Both would wait for each other forever, so this one stops blocking. That change triggers the next reconcile.
            let unblocked: Vec<OwnerReference> = latest
                .owner_references
                .iter()
                .flatten()
                .map(|owner| OwnerReference { block_owner_deletion: Some(false), ..owner.clone() })
                .collect();
            self.live.set_owners(&node.identity, &latest, &unblocked).await?;
            return Ok(Next::Retry);
        }
        debug!(kind = node.identity.kind, name = node.identity.name, ?policy, "deleting: its owners are gone");
        self.live.delete(&node.identity, &latest, policy).await?;
        Ok(Next::Done)
    }

    /// The state of the owner by a live read; `None` if the reference is invalid.
    async fn owner_state(&self, dependent: &Identity, reference: &OwnerReference) -> Result<Option<OwnerState>, ControllerError> {
        if self.live.is_kind_deleted(&reference.api_version, &reference.kind).await? {
            return Ok(Some(OwnerState::Dangling));
        }
        let (_, scope) = self.live.resource(&reference.api_version, &reference.kind)?;
        let namespace = match scope {
            Scope::Cluster => String::new(),
            Scope::Namespaced => dependent.namespace.clone(),
        };
        if scope == Scope::Namespaced && namespace.is_empty() {
            self.record_invalid_reference(dependent, reference);
            return Ok(None);
        }
        let key = (
            reference.api_version.clone(),
            reference.kind.clone(),
            namespace.clone(),
            reference.name.clone(),
            reference.uid.clone(),
        );
        if self.absent.lock().contains(&key) {
            return Ok(Some(OwnerState::Dangling));
        }
        let owner = Identity {
            api_version: reference.api_version.clone(),
            kind: reference.kind.clone(),
            namespace,
            name: reference.name.clone(),
            uid: reference.uid.clone(),
        };
        let found = self.live.metadata(&owner).await?.filter(|found| found.uid.as_ref() == Some(&reference.uid));
        let Some(found) = found else {
            let elsewhere =
                self.graph.lock().node(&reference.uid).is_some_and(|known| known.identity.namespace != owner.namespace);
            if elsewhere {
                self.record_invalid_reference(dependent, reference);
            }
            let mut absent = self.absent.lock();
            if absent.len() >= MAX_ABSENT_OWNERS {
                absent.clear();
            }
            absent.insert(key);
            return Ok(Some(OwnerState::Dangling));
        };
        let waiting = GraphNode::new(&owner.api_version, &owner.kind, &found).foreground;
        Ok(Some(if waiting { OwnerState::Waiting } else { OwnerState::Solid }))
    }

    fn record_invalid_reference(&self, dependent: &Identity, reference: &OwnerReference) {
        let involved = ObjectReference {
            api_version: Some(dependent.api_version.clone()),
            kind: Some(dependent.kind.clone()),
            namespace: Some(dependent.namespace.clone()).filter(|namespace| !namespace.is_empty()),
            name: Some(dependent.name.clone()),
            uid: Some(dependent.uid.clone()),
            ..ObjectReference::default()
        };
        let OwnerReference { api_version, kind, name, uid, .. } = reference;
        let text = format!(
            "ownerRef [{api_version}/{kind}, namespace: {}, name: {name}, uid: {uid}] does not exist in namespace {:?}",
            dependent.namespace, dependent.namespace
        );
        self.recorder.event_about(involved, EventKind::Warning, "OwnerRefInvalidNamespace", text);
    }

    /// Removes the finalizer if no dependent blocks the deletion. Otherwise queues the blocking dependents.
    async fn complete_foreground(&self, node: &GraphNode) -> Result<Next, ControllerError> {
        if self.awaits_new_kind() {
            return Ok(Next::After(SYNC_POLL_INTERVAL));
        }
        let blocking = self.graph.lock().blocking_dependents(node);
        if blocking.is_empty() {
            self.live.remove_finalizer(&node.identity, FOREGROUND_FINALIZER).await?;
            return Ok(Next::Done);
        }
        for dependent in blocking.into_iter().filter(|dependent| !dependent.foreground) {
            self.queue.add(Work::Delete(dependent.identity.uid));
        }
        Ok(Next::Done)
    }

    /// Removes the owner's reference from all dependents, and then the finalizer from the owner.
    async fn orphan_dependents(&self, uid: &str) -> Result<Next, ControllerError> {
        let (owner, dependents) = {
            let graph = self.graph.lock();
            let Some(owner) = graph.node(uid).cloned() else { return Ok(Next::Done) };
            let dependents: Vec<GraphNode> = graph.dependents(uid).cloned().collect();
            (owner, dependents)
        };
        for dependent in &dependents {
            let latest = self.live.metadata(&dependent.identity).await?;
            let Some(latest) = latest.filter(|latest| latest.uid.as_ref() == Some(&dependent.identity.uid)) else { continue };
            let before = latest.owner_references.clone().unwrap_or_default();
            let after: Vec<OwnerReference> = before.iter().filter(|reference| reference.uid != uid).cloned().collect();
            if after.len() < before.len() {
                self.live.set_owners(&dependent.identity, &latest, &after).await?;
            }
        }
        self.live.remove_finalizer(&owner.identity, ORPHAN_FINALIZER).await?;
        Ok(Next::Done)
    }
}
