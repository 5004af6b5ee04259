//! Creates the claims of generic ephemeral volumes. The pod owns them, so the garbage collector deletes them after it.

use std::sync::Arc;

use futures::future::BoxFuture;
use k8s_openapi::{
    api::core::v1::{PersistentVolumeClaimTemplate, Pod},
    apimachinery::pkg::apis::meta::v1::{ObjectMeta, OwnerReference},
};
use kube::{Api, Client, Resource, api::PostParams};
use trireme_controlloop::{
    Change, ControllerError, EventKind, Informer, Next, ObjectKey, Recorder, WorkQueue,
    error::{Doing, is_already_exists, message},
    meta::{controller_of, is_deleting, name, namespace, uid},
};
use trireme_placement::{
    pod_claims::PodClaim,
    pod_summary::PodSummary,
    volumes::{Claim, check_ephemeral_owner},
};

use crate::context::ControllerContext;

/// The controller's name in logs and events.
pub const NAME: &str = "ephemeral-volume-controller";

/// Why a pod does not get the claim of an ephemeral volume.
#[derive(Debug, thiserror::Error)]
enum ClaimError {
    /// A claim with that name belongs to something else. Holds the message of [`check_ephemeral_owner`].
    #[error("{0}")]
    NotOwned(String),
    #[error("create PVC {claim}: {}", message(.cause))]
    Create { claim: String, cause: kube::Error },
}

struct Controller {
    client: Client,
    recorder: Recorder,
    /// Has the keys of pods.
    queue: Arc<WorkQueue<ObjectKey>>,
    pods: Arc<Informer<PodSummary>>,
    claims: Arc<Informer<Claim>>,
}

pub fn start(context: ControllerContext) -> BoxFuture<'static, ()> {
    let controller = Arc::new(Controller {
        client: context.client.clone(),
        recorder: context.recorder.clone(),
        queue: WorkQueue::new(NAME, context.seed),
        pods: context.informers.get(),
        claims: context.informers.get(),
    });
    context
        .control_loop(&controller, &controller.queue)
        .on(&controller.pods, Controller::pod_changed)
        .on(&controller.claims, Controller::claim_changed)
        .run(|controller, key| async move { controller.reconcile(&key).await })
}

fn ephemeral_claims(pod: &PodSummary) -> impl Iterator<Item = ObjectKey> {
    let claims = pod.spec.iter().flat_map(|spec| &spec.claims.0).filter(|claim| matches!(claim, PodClaim::Ephemeral(_)));
    claims.map(|claim| claim.key(namespace(&pod.metadata), name(&pod.metadata)))
}

fn claim_from(template: &PersistentVolumeClaimTemplate, name: &str, pod: &Pod) -> Claim {
    let ObjectMeta { labels, annotations, .. } = template.metadata.clone().unwrap_or_default();
    let owner_references =
        pod.controller_owner_ref(&()).map(|owner| vec![OwnerReference { block_owner_deletion: Some(true), ..owner }]);
    let metadata = ObjectMeta { name: Some(name.to_owned()), labels, annotations, owner_references, ..ObjectMeta::default() };
    Claim { metadata, spec: Some(template.spec.clone()), status: None }
}

impl Controller {
    fn pod_changed(&self, change: &Change<PodSummary>) {
        if let Change::Added(pod) = change
            && ephemeral_claims(pod).next().is_some()
        {
            self.queue.add(ObjectKey::of(&**pod));
        }
    }

    fn claim_changed(&self, change: &Change<Claim>) {
        if let Change::Deleted(claim) = change
            && let Some(owner) = controller_of(&claim.metadata).filter(|owner| owner.kind == "Pod")
        {
            self.queue.add(ObjectKey::new(namespace(&claim.metadata), &owner.name));
        }
    }

    /// Retries until the cache has all claims of the pod.
    async fn reconcile(&self, key: &ObjectKey) -> Result<Next, ControllerError> {
        let Some(summary) = self.pods.get(key) else { return Ok(Next::Done) };
        let is_own = |claim: Arc<Claim>| check_ephemeral_owner(&claim, &key.name, uid(&summary.metadata)).is_ok();
        if ephemeral_claims(&summary).all(|claim| self.claims.get(&claim).is_some_and(is_own)) {
            return Ok(Next::Done);
        }
        // The templates are needed once, so they are not in the summary.
        let pods = Api::<Pod>::namespaced(self.client.clone(), &key.namespace);
        let pod = pods.get_opt(&key.name).await.doing(|| format!("reading pod {key}"))?;
        let Some(pod) = pod.filter(|pod| !is_deleting(&pod.metadata)) else { return Ok(Next::Done) };
        for volume in pod.spec.as_ref().and_then(|spec| spec.volumes.as_deref()).unwrap_or_default() {
            if let Some(template) = volume.ephemeral.as_ref().and_then(|source| source.volume_claim_template.as_ref())
                && let Err(why) = self.ensure_claim(&pod, &volume.name, template).await
            {
                self.recorder.event(
                    &pod,
                    EventKind::Warning,
                    "FailedBinding",
                    format!("ephemeral volume {}: {why}", volume.name),
                );
                break;
            }
        }
        Ok(Next::Retry)
    }

    async fn ensure_claim(&self, pod: &Pod, volume: &str, template: &PersistentVolumeClaimTemplate) -> Result<(), ClaimError> {
        let key = PodClaim::Ephemeral(volume.to_owned()).key(namespace(&pod.metadata), name(&pod.metadata));
        if let Some(claim) = self.claims.get(&key) {
            return check_ephemeral_owner(&claim, name(&pod.metadata), uid(&pod.metadata))
                .map_err(|error| ClaimError::NotOwned(error.to_string()));
        }
        let claims = Api::namespaced(self.client.clone(), &key.namespace);
        match claims.create(&PostParams::default(), &claim_from(template, &key.name, pod)).await {
            Err(error) if !is_already_exists(&error) => Err(ClaimError::Create { claim: key.name, cause: error }),
            _ => Ok(()),
        }
    }
}
