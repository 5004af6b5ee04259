//! Gives pods their claims, and takes the reservations of ended pods from claims.

use std::{
    collections::{BTreeSet, HashSet},
    sync::Arc,
};

use futures::future::BoxFuture;
use k8s_openapi::api::{
    core::v1::PodResourceClaimStatus,
    resource::v1::{ResourceClaim, ResourceClaimTemplate},
};
use kube::{
    Api, Client, ResourceExt,
    api::{Patch, PatchParams, PostParams},
};
use parking_lot::Mutex;
use serde_json::json;
use trireme_controlloop::{
    Change, ControllerError, EventKind, Informer, Next, ObjectKey, Recorder, WorkQueue,
    error::{Doing, is_already_exists, message},
    meta::{annotation, controller_of, is_deleting, name, namespace, uid},
};
use trireme_placement::{
    pod_summary::PodSummary,
    resource_claims::{ClaimName, MAX_CONSUMERS, POD_CLAIM_NAME, PodResourceClaims, check_owner, consumers},
};

use super::{generated::claim_from, plan};
use crate::{
    common::{owned, pod_status::is_active},
    context::ControllerContext,
    node_lifecycle::node_of,
};

/// The controller's name in logs and events.
pub const NAME: &str = "resourceclaim-controller";

/// As in Kubernetes. No pod with a template is scheduled before its two writes.
const WORKERS: usize = 50;

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
enum Key {
    Pod(ObjectKey),
    Claim(ObjectKey),
}

/// Why a pod does not get a claim from its template.
#[derive(Debug, thiserror::Error)]
enum ClaimError {
    #[error("resource claim template {template:?}: resourceclaimtemplate.resource.k8s.io {template:?} not found")]
    NoTemplate { template: String },
    #[error("create ResourceClaim {claim}: {}", message(.cause))]
    Create { claim: String, cause: kube::Error },
    /// A claim with that name belongs to something else. Holds the message of [`check_owner`].
    #[error("{0}")]
    NotOwned(String),
}

/// The names of pods, each after an object in its namespace.
#[derive(Default)]
struct PodsByObject(Mutex<BTreeSet<(ObjectKey, String)>>);

impl PodsByObject {
    fn insert(&self, object: &str, pod: &PodSummary) {
        self.0.lock().insert((ObjectKey::new(namespace(&pod.metadata), object), pod.name_any()));
    }

    fn remove(&self, object: &str, pod: &PodSummary) {
        self.0.lock().remove(&(ObjectKey::new(namespace(&pod.metadata), object), pod.name_any()));
    }

    fn pods_of(&self, object: &ObjectKey) -> Vec<ObjectKey> {
        let all = self.0.lock();
        let entries = all.range((object.clone(), String::new())..).take_while(|(key, _)| key == object);
        entries.map(|(_, pod)| ObjectKey::new(&object.namespace, pod)).collect()
    }
}

struct Controller {
    client: Client,
    recorder: Recorder,
    queue: Arc<WorkQueue<Key>>,
    pods: Arc<Informer<PodSummary>>,
    claims: Arc<Informer<ResourceClaim>>,
    templates: Arc<Informer<ResourceClaimTemplate>>,
    /// The active pods that have a node.
    by_claim: PodsByObject,
    /// The active pods.
    by_template: PodsByObject,
}

/// Starts the controller.
pub fn start(context: ControllerContext) -> BoxFuture<'static, ()> {
    let controller = Arc::new(Controller {
        client: context.client.clone(),
        recorder: context.recorder.clone(),
        queue: WorkQueue::new(NAME, context.seed),
        pods: context.informers.get(),
        claims: context.informers.get(),
        templates: context.informers.get(),
        by_claim: PodsByObject::default(),
        by_template: PodsByObject::default(),
    });
    context
        .control_loop(&controller, &controller.queue)
        .on(&controller.pods, Controller::pod_changed)
        .on(&controller.claims, Controller::claim_changed)
        .on_later(&controller.templates, Controller::template_changed)
        .workers(WORKERS)
        .run(|controller, key| async move {
            match key {
                Key::Pod(key) => controller.reconcile_pod(&key).await,
                Key::Claim(key) => controller.reconcile_claim(&key).await,
            }
        })
}

/// The name and uid of the pod that the claim was created for.
fn owning_pod(claim: &ResourceClaim) -> Option<(&str, &str)> {
    let owner = controller_of(&claim.metadata).filter(|owner| owner.api_version == "v1" && owner.kind == "Pod")?;
    Some((&owner.name, &owner.uid))
}

impl Controller {
    fn pod_changed(&self, change: &Change<PodSummary>) {
        let pod = change.object();
        let Some(claims) = pod.resource_claims() else { return };
        let is_removed = matches!(change, Change::Deleted(_));
        if let Change::Updated { old, .. } = change {
            self.update_indexes(old, PodsByObject::remove);
        }
        if is_active(pod) && !is_removed {
            self.update_indexes(pod, PodsByObject::insert);
            self.queue.add(Key::Pod(ObjectKey::of(&**pod)));
            return;
        }
        self.update_indexes(pod, PodsByObject::remove);
        if is_removed || plan::is_done(pod) {
            let owned = self.claims.controlled_by(uid(&pod.metadata));
            for claim in claims.names().filter_map(ClaimName::name).chain(owned.iter().map(|claim| name(&claim.metadata))) {
                self.queue.add(Key::Claim(ObjectKey::new(namespace(&pod.metadata), claim)));
            }
        }
    }

    fn update_indexes(&self, pod: &PodSummary, update: fn(&PodsByObject, &str, &PodSummary)) {
        let Some(claims) = pod.resource_claims() else { return };
        for template in claims.entries.iter().filter_map(|entry| entry.resource_claim_template_name.as_deref()) {
            update(&self.by_template, template, pod);
        }
        if node_of(pod).is_some() {
            for claim in claims.names().filter_map(ClaimName::name) {
                update(&self.by_claim, claim, pod);
            }
        }
    }

    fn claim_changed(&self, change: &Change<ResourceClaim>) {
        let claim = change.object();
        let key = ObjectKey::of(&**claim);
        if let (Change::Deleted(_), Some((pod, _))) = (change, owning_pod(claim)) {
            self.queue.add(Key::Pod(ObjectKey::new(&key.namespace, pod)));
        }
        let reserved: HashSet<&str> = consumers(claim).iter().map(|consumer| consumer.name.as_str()).collect();
        for pod in self.by_claim.pods_of(&key).into_iter().filter(|pod| !reserved.contains(pod.name.as_str())) {
            self.queue.add(Key::Pod(pod));
        }
        self.queue.add(Key::Claim(key));
    }

    fn template_changed(&self, change: &Change<ResourceClaimTemplate>) {
        if let Change::Added(template) = change {
            for pod in self.by_template.pods_of(&ObjectKey::of(&**template)) {
                self.queue.add(Key::Pod(pod));
            }
        }
    }

    fn claims_in(&self, namespace: &str) -> Api<ResourceClaim> {
        Api::namespaced(self.client.clone(), namespace)
    }

    async fn reconcile_pod(&self, key: &ObjectKey) -> Result<Next, ControllerError> {
        let Some(pod) = self.pods.get(key).filter(|pod| is_active(pod)) else { return Ok(Next::Done) };
        let Some(claims) = pod.resource_claims() else { return Ok(Next::Done) };
        let Some(statuses) = self.create_claims(&pod, claims).await else { return Ok(Next::Retry) };
        if statuses != *claims.statuses {
            // Without a resourceVersion, since the scheduler writes a condition at the same time.
            let patch = json!({ "metadata": { "uid": pod.metadata.uid }, "status": { "resourceClaimStatuses": statuses } });
            let pods = Api::<PodSummary>::namespaced(self.client.clone(), &key.namespace);
            let patched = pods.patch_status(&key.name, &PatchParams::default(), &Patch::Merge(patch)).await;
            return owned::outcome(patched.map(drop)).doing(|| format!("naming the claims of pod {key}"));
        }
        if node_of(&pod).is_some() { self.reserve_claims(&pod, claims).await } else { Ok(Next::Done) }
    }

    /// Returns the statuses that the pod must have, or `None` after a failure, which the pod gets as an event.
    async fn create_claims(&self, pod: &PodSummary, claims: &PodResourceClaims) -> Option<Vec<PodResourceClaimStatus>> {
        let mut statuses = claims.statuses.to_vec();
        for entry in &claims.entries {
            let Some(template) = &entry.resource_claim_template_name else { continue };
            let current = ClaimName::of(entry, &claims.statuses);
            if current == ClaimName::NotNeeded || self.cached_claim(pod, current).is_some() {
                continue;
            }
            let created = match self.ensure_claim(pod, &entry.name, template).await {
                Ok(created) => Some(created),
                Err(why) => {
                    let message = format!("PodResourceClaim {}: {why}", entry.name);
                    self.recorder.event(pod, EventKind::Warning, "FailedResourceClaimCreation", message);
                    return None;
                }
            };
            match statuses.iter_mut().find(|status| status.name == entry.name) {
                Some(status) => status.resource_claim_name = created,
                None => statuses.push(PodResourceClaimStatus { name: entry.name.clone(), resource_claim_name: created }),
            }
        }
        Some(statuses)
    }

    /// The claim, if the pod may use it.
    fn cached_claim(&self, pod: &PodSummary, wanted: ClaimName<'_>) -> Option<Arc<ResourceClaim>> {
        let claim = self.claims.get(&ObjectKey::new(namespace(&pod.metadata), wanted.name()?))?;
        if !matches!(wanted, ClaimName::Named(_))
            && check_owner(&claim.metadata, name(&pod.metadata), uid(&pod.metadata)).is_err()
        {
            return None;
        }
        Some(claim)
    }

    /// Returns the name of the claim.
    async fn ensure_claim(&self, pod: &PodSummary, entry: &str, template: &str) -> Result<String, ClaimError> {
        let namespace = namespace(&pod.metadata);
        if let Some(claim) =
            self.claims.controlled_by(uid(&pod.metadata)).into_iter().find(|claim| is_for_entry(pod, entry, claim))
        {
            return Ok(claim.name_any());
        }
        let Some(template) = self.templates.get(&ObjectKey::new(namespace, template)) else {
            return Err(ClaimError::NoTemplate { template: template.to_owned() });
        };
        let claim = claim_from(&template, pod, entry);
        let claims = self.claims_in(namespace);
        let stored = match claims.create(&PostParams::default(), &claim).await {
            Err(error) if is_already_exists(&error) => claims.get(name(&claim.metadata)).await,
            outcome => outcome,
        };
        let stored = stored.map_err(|cause| ClaimError::Create { claim: claim.name_any(), cause })?;
        check_owner(&stored.metadata, name(&pod.metadata), uid(&pod.metadata))
            .map_err(|error| ClaimError::NotOwned(error.to_string()))?;
        Ok(stored.name_any())
    }

    async fn reserve_claims(&self, pod: &PodSummary, claims: &PodResourceClaims) -> Result<Next, ControllerError> {
        for claim in claims.names().filter_map(|wanted| self.cached_claim(pod, wanted)) {
            let Some(reserved) = plan::reserved(&claim, pod) else { continue };
            let key = ObjectKey::of(&*claim);
            if consumers(&reserved).len() > MAX_CONSUMERS {
                let message = format!("ResourceClaim {key} is in use by {MAX_CONSUMERS} pods, which is the limit");
                self.recorder.event(pod, EventKind::Warning, "FailedResourceClaimReservation", message);
                continue;
            }
            let written = self.claims_in(&key.namespace).replace_status(&key.name, &PostParams::default(), &reserved).await;
            if owned::outcome(written.map(drop)).doing(|| format!("reserving claim {key}"))? == Next::Retry {
                return Ok(Next::Retry);
            }
        }
        Ok(Next::Done)
    }

    /// `None` if the pod may run, but the cache lacks it.
    async fn is_pod_done(&self, key: &ObjectKey, pod_uid: &str) -> Result<Option<bool>, ControllerError> {
        if let Some(pod) = self.pods.get(key).filter(|pod| uid(&pod.metadata) == pod_uid) {
            return Ok(Some(plan::is_done(&pod)));
        }
        let pods = Api::<PodSummary>::namespaced(self.client.clone(), &key.namespace);
        let live = pods.get_opt(&key.name).await.doing(|| format!("reading pod {key}"))?;
        Ok(live.is_none_or(|pod| uid(&pod.metadata) != pod_uid || plan::is_done(&pod)).then_some(true))
    }

    async fn reconcile_claim(&self, key: &ObjectKey) -> Result<Next, ControllerError> {
        let Some(claim) = self.claims.get(key) else { return Ok(Next::Done) };
        let mut next = Next::Done;
        let mut done = HashSet::new();
        for consumer in consumers(&claim).iter().filter(|consumer| plan::is_pod(consumer)) {
            match self.is_pod_done(&ObjectKey::new(&key.namespace, &consumer.name), &consumer.uid).await? {
                Some(true) => _ = done.insert(consumer.uid.as_str()),
                Some(false) => {}
                // The cache may never see a pod that is deleted while its watch is broken.
                None => next = Next::Retry,
            }
        }
        if let Some(released) = plan::released(&claim, &done) {
            return owned::outcome(self.release(key, &released).await).doing(|| format!("releasing claim {key}"));
        }
        // The scheduler adds the finalizer before it allocates, so a claim that is not deleted keeps it.
        if is_deleting(&claim.metadata) {
            let outcome = owned::outcome(self.remove_finalizer(key, &claim).await).doing(|| format!("freeing claim {key}"))?;
            return Ok(if outcome == Next::Done { next } else { Next::Retry });
        }
        if consumers(&claim).is_empty() { self.delete_if_pod_is_done(&claim).await } else { Ok(next) }
    }

    async fn release(&self, key: &ObjectKey, released: &ResourceClaim) -> Result<(), kube::Error> {
        let stored = self.claims_in(&key.namespace).replace_status(&key.name, &PostParams::default(), released).await?;
        self.remove_finalizer(key, &stored).await
    }

    async fn remove_finalizer(&self, key: &ObjectKey, claim: &ResourceClaim) -> Result<(), kube::Error> {
        let Some(unprotected) = plan::unprotected(claim) else { return Ok(()) };
        self.claims_in(&key.namespace).replace(&key.name, &PostParams::default(), &unprotected).await.map(drop)
    }

    /// The claim of a finished pod would count against quotas. The garbage collector deletes the claim of a removed pod.
    async fn delete_if_pod_is_done(&self, claim: &ResourceClaim) -> Result<Next, ControllerError> {
        let namespace = namespace(&claim.metadata);
        let Some((pod_name, pod_uid)) = owning_pod(claim) else { return Ok(Next::Done) };
        let pod = self.pods.get(&ObjectKey::new(namespace, pod_name));
        if pod.is_some_and(|pod| uid(&pod.metadata) == pod_uid && plan::is_done(&pod)) {
            return owned::delete(&self.claims_in(namespace), claim).await;
        }
        Ok(Next::Done)
    }
}

fn is_for_entry(pod: &PodSummary, entry: &str, claim: &ResourceClaim) -> bool {
    claim.metadata.namespace == pod.metadata.namespace && annotation(&claim.metadata, POD_CLAIM_NAME) == Some(entry)
}
