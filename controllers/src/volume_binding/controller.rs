//! Watches claims, volumes, classes and pods, and executes the plans for claims and volumes.

use std::{collections::BTreeSet, sync::Arc, time::Duration};

use futures::future::BoxFuture;
use k8s_openapi::api::storage::v1::StorageClass;
use kube::{Api, Client, ResourceExt};
use parking_lot::Mutex;
use trireme_controlloop::{
    Change, ControllerError, Informer, Next, ObjectKey, Recorder, WorkQueue,
    error::{Doing, is_not_found},
    meta::{annotation, name, namespace},
};
use trireme_placement::{
    pod_summary::PodSummary,
    volumes::{BIND_COMPLETED, Claim, ClaimExt, Volume, VolumeExt, VolumeIndex, VolumeWrite},
};

use super::{claim_plan::ClaimPlanner, volume_plan};
use crate::{
    common::{pod_status::is_finished, volume_step::VolumeStep},
    context::ControllerContext,
};

/// The controller's name in logs and events.
pub const NAME: &str = "persistentvolume-controller";

/// A claim that waits repeats its event, which would otherwise expire.
const EVENT_INTERVAL: Duration = Duration::from_secs(60);
/// Volumes that become available within this time share one pass over the unbound claims.
const OFFER_DELAY: Duration = Duration::from_millis(100);
const MAX_PODS_IN_EVENT: usize = 10;

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
enum Key {
    Claim(ObjectKey),
    Volume(ObjectKey),
    AllUnboundClaims,
}

#[derive(Default)]
struct Indexes {
    volumes: VolumeIndex,
    /// Each claim after the name of its volume, which is empty if it has none.
    claims: BTreeSet<(String, ObjectKey)>,
    /// The name of each pod without a node, after each of its claims.
    waiting_pods: BTreeSet<(ObjectKey, String)>,
}

struct Controller {
    client: Client,
    recorder: Recorder,
    queue: Arc<WorkQueue<Key>>,
    claims: Arc<Informer<Claim>>,
    volumes: Arc<Informer<Volume>>,
    classes: Arc<Informer<StorageClass>>,
    indexes: Mutex<Indexes>,
}

pub fn start(context: ControllerContext) -> BoxFuture<'static, ()> {
    let controller = Arc::new(Controller {
        client: context.client.clone(),
        recorder: context.recorder.clone(),
        queue: WorkQueue::new(NAME, context.seed),
        claims: context.informers.get(),
        volumes: context.informers.get(),
        classes: context.informers.get(),
        indexes: Mutex::default(),
    });
    context
        .control_loop(&controller, &controller.queue)
        .on(&controller.claims, Controller::claim_changed)
        .on(&controller.volumes, Controller::volume_changed)
        .on(&controller.classes, |controller, _| controller.retry_unbound_claims())
        .on(&context.informers.get(), Controller::pod_changed)
        .run(|controller, key| async move {
            match key {
                Key::Claim(key) => controller.reconcile_claim(&key).await,
                Key::Volume(key) => controller.reconcile_volume(&key).await,
                Key::AllUnboundClaims => {
                    controller.queue_claims_of("");
                    Ok(Next::Done)
                }
            }
        })
}

impl Controller {
    fn claim_changed(&self, change: &Change<Claim>) {
        let claim = change.object();
        let mut indexes = self.indexes.lock();
        let key = ObjectKey::of(&**claim);
        let entry = (claim.volume_name().unwrap_or_default().to_owned(), key.clone());
        // A claim's volume can be set once, and never changes.
        indexes.claims.remove(&(String::new(), key.clone()));
        match change {
            Change::Deleted(_) => indexes.claims.remove(&entry),
            _ => indexes.claims.insert(entry),
        };
        for volume in indexes.volumes.referring_to(key.clone()) {
            self.queue.add(Key::Volume(ObjectKey::of(volume)));
        }
        self.queue.add(Key::Claim(key));
    }

    fn volume_changed(&self, change: &Change<Volume>) {
        let volume = change.object();
        let mut indexes = self.indexes.lock();
        let earlier_claim = indexes.volumes.get(name(&volume.metadata)).and_then(VolumeExt::claim_key);
        match change {
            Change::Deleted(_) => drop(indexes.volumes.remove(name(&volume.metadata))),
            _ => indexes.volumes.observe(volume.clone()),
        }
        drop(indexes);
        self.queue.add(Key::Volume(ObjectKey::of(&**volume)));
        for claim in earlier_claim.into_iter().chain(volume.claim_key()) {
            self.queue.add(Key::Claim(claim));
        }
        self.offer(volume);
    }

    fn pod_changed(&self, change: &Change<PodSummary>) {
        let pod = change.object();
        let Some(spec) = &pod.spec else { return };
        let is_waiting = spec.node_name.is_none() && !is_finished(pod) && !matches!(change, Change::Deleted(_));
        for claim in &spec.claims.0 {
            let entry = (claim.key(namespace(&pod.metadata), name(&pod.metadata)), pod.name_any());
            let waiting_pods = &mut self.indexes.lock().waiting_pods;
            _ = if is_waiting { waiting_pods.insert(entry) } else { waiting_pods.remove(&entry) };
        }
    }

    /// Queues the claims that have or may want the volume.
    fn offer(&self, volume: &Volume) {
        self.queue_claims_of(name(&volume.metadata));
        if volume.phase() == "Available" {
            self.retry_unbound_claims();
        }
    }

    fn retry_unbound_claims(&self) {
        self.queue.add_after(Key::AllUnboundClaims, OFFER_DELAY);
    }

    fn queue_claims_of(&self, volume: &str) {
        let indexes = self.indexes.lock();
        let claims = indexes.claims.range((volume.to_owned(), ObjectKey::new("", ""))..).take_while(|(name, _)| name == volume);
        for (_, claim) in claims {
            self.queue.add(Key::Claim(claim.clone()));
        }
    }

    /// A volume that the step takes is no longer available to other workers.
    fn plan_claim(&self, key: &ObjectKey, claim: &Claim) -> VolumeStep {
        let classes = self.classes.list();
        let mut indexes = self.indexes.lock();
        let pods = indexes.waiting_pods.range((key.clone(), String::new())..).take_while(|(claim, _)| claim == key);
        let pods: Vec<String> = pods.take(MAX_PODS_IN_EVENT).map(|(_, pod)| pod.clone()).collect();
        let step = ClaimPlanner { claim, volumes: &indexes.volumes, classes: &classes, waiting_pods: &pods }.next_step();
        if let Some(VolumeWrite::Volume(volume)) = &step.write {
            indexes.volumes.assume(volume);
        }
        step
    }

    /// Whether a bound claim's volume exists although the cache lacks it. The claim is not Lost then.
    async fn is_volume_late(&self, claim: &Claim) -> Result<bool, ControllerError> {
        let can_be_lost = annotation(&claim.metadata, BIND_COMPLETED).is_some() && claim.phase() != "Lost";
        let missing = claim.volume_name().filter(|name| can_be_lost && self.indexes.lock().volumes.get(name).is_none());
        let Some(name) = missing else { return Ok(false) };
        let volumes = Api::<Volume>::all(self.client.clone());
        Ok(volumes.get_opt(name).await.doing(|| format!("reading volume {name}"))?.is_some())
    }

    async fn reconcile_claim(&self, key: &ObjectKey) -> Result<Next, ControllerError> {
        let Some(claim) = self.claims.get(key) else { return Ok(Next::Done) };
        if self.is_volume_late(&claim).await? {
            return Ok(Next::Retry);
        }
        let step = self.plan_claim(key, &claim);
        let Err(error) = step.execute(&self.client, &self.recorder, &*claim).await else {
            return Ok(if step.event.is_some() { Next::After(EVENT_INTERVAL) } else { Next::Done });
        };
        if let Some(VolumeWrite::Volume(volume)) = &step.write {
            self.indexes.lock().volumes.forget(volume);
        }
        if is_not_found(&error) { Ok(Next::Retry) } else { Err(error).doing(|| format!("binding claim {key}")) }
    }

    /// The claim with the uid in the volume's `claimRef`.
    async fn claim_of(&self, volume: &Volume) -> Result<Option<Arc<Claim>>, ControllerError> {
        let key = volume.claim_key().filter(|key| !key.namespace.is_empty() && !key.name.is_empty());
        if volume.claim_uid().is_none() {
            return Ok(None);
        }
        let Some(key) = key else { return Ok(None) };
        let cached = self.claims.get(&key).filter(|claim| volume.is_reserved_for(claim));
        if cached.is_some() || volume_plan::is_released(volume) {
            return Ok(cached);
        }
        // A release can delete data, so a cache that is behind must not cause it.
        let claims = Api::<Claim>::namespaced(self.client.clone(), &key.namespace);
        let live = claims.get_opt(&key.name).await.doing(|| format!("reading claim {key}"))?;
        Ok(live.filter(|claim| volume.is_reserved_for(claim)).map(Arc::new))
    }

    async fn reconcile_volume(&self, key: &ObjectKey) -> Result<Next, ControllerError> {
        let Some(volume) = self.volumes.get(key) else { return Ok(Next::Done) };
        let claim = self.claim_of(&volume).await?;
        match volume_plan::next_step(&volume, claim.as_deref()).execute(&self.client, &self.recorder, &*volume).await {
            Err(error) if !is_not_found(&error) => Err(error).doing(|| format!("updating volume {key}")),
            // The cache may never see a claim that is deleted while its watch is broken.
            _ if claim.is_some_and(|claim| self.claims.get(&ObjectKey::of(&*claim)).is_none()) => Ok(Next::Retry),
            _ => Ok(Next::Done),
        }
    }
}
