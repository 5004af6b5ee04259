//! The Deployment controller: its event handlers, and the writes of one reconcile.

use std::sync::Arc;

use futures::future::BoxFuture;
use k8s_openapi::api::apps::v1::{Deployment, ReplicaSet};
use kube::{
    Api, Client,
    api::{DeleteParams, PostParams, Preconditions},
};
use tracing::info;
use trireme_controlloop::{
    Change, ControllerError, EventKind, Informer, Next, ObjectKey, Recorder, WorkQueue,
    claim::{claim, selector_is_empty, selector_matches, sort_candidates},
    error::{Doing, is_already_exists, is_conflict, is_namespace_terminating, is_not_found, message},
    meta::{controller_of, is_deleting, name, namespace, uid},
    writes,
};
use trireme_placement::pod_summary::PodSummary;

use super::{
    annotations::REVISION,
    conditions::{PROGRESSING, REPLICA_SET_CREATE_ERROR, condition, set},
    plan::{Observed, Plan, plan},
    progress::progress_deadline,
    replica_sets::PlannedReplicaSet,
    strategy::{Strategy, strategy},
};
use crate::{
    common::{placed::FollowPlacements, template_hash::same_template},
    context::ControllerContext,
};

/// The controller's name in logs and events.
pub const NAME: &str = "deployment-controller";

struct Controller {
    client: Client,
    deployments: Arc<Informer<Deployment>>,
    replica_sets: Arc<Informer<ReplicaSet>>,
    pods: Arc<Informer<PodSummary>>,
    queue: Arc<WorkQueue<ObjectKey>>,
    recorder: Recorder,
    clock: Arc<dyn trireme_primitives::clock::Clock>,
}

/// Starts the controller.
pub fn start(context: ControllerContext) -> BoxFuture<'static, ()> {
    let controller = Arc::new(Controller {
        client: context.client.clone(),
        deployments: context.informers.get(),
        replica_sets: context.informers.get(),
        pods: context.informers.get(),
        queue: WorkQueue::new(NAME, context.seed),
        recorder: context.recorder.clone(),
        clock: context.clock.clone(),
    });
    context
        .control_loop(&controller, &controller.queue)
        .reconciles(&controller.deployments)
        .except_placed(&context.config.placed, &controller.deployments)
        .on(&controller.replica_sets, Controller::replica_set_changed)
        .on_later(&controller.pods, |controller, change| {
            if let Change::Deleted(pod) = change {
                controller.pod_deleted(pod);
            }
        })
        .run(|controller, key| async move { controller.reconcile(&key).await })
}

fn lacks_available_pods(set: &ReplicaSet) -> bool {
    let available = set.status.as_ref().and_then(|status| status.available_replicas);
    available.unwrap_or(0) < set.spec.as_ref().and_then(|spec| spec.replicas).unwrap_or(1)
}

impl Controller {
    fn replica_set_changed(&self, change: &Change<ReplicaSet>) {
        if let Change::Updated { old, new } = change
            && controller_of(&old.metadata) != controller_of(&new.metadata)
            && let Some(owner) = self.owner_of(old)
        {
            self.queue.add(ObjectKey::of(&*owner));
        }
        let set = change.object();
        if controller_of(&set.metadata).is_some() {
            if let Some(owner) = self.owner_of(set) {
                self.queue.add(ObjectKey::of(&*owner));
            }
            return;
        }
        if matches!(change, Change::Deleted(_)) {
            return;
        }
        // An orphan may be adopted by any Deployment whose selector matches.
        for deployment in self.deployments.list_in(namespace(&set.metadata)) {
            let selector = deployment.spec.as_ref().map(|spec| &spec.selector);
            if selector
                .is_some_and(|selector| !selector_is_empty(selector) && selector_matches(selector, set.metadata.labels.as_ref()))
            {
                self.queue.add(ObjectKey::of(&*deployment));
            }
        }
    }

    /// With the Recreate strategy, a Deployment waits until its last old pod is deleted.
    fn pod_deleted(&self, pod: &PodSummary) {
        let Some(reference) = controller_of(&pod.metadata).filter(|reference| reference.kind == "ReplicaSet") else { return };
        let set = self.replica_sets.get(&ObjectKey::new(namespace(&pod.metadata), reference.name.clone()));
        let owner = set.filter(|set| uid(&set.metadata) == reference.uid).and_then(|set| self.owner_of(&set));
        if let Some(deployment) = owner.filter(|deployment| strategy(deployment) == Strategy::Recreate) {
            self.queue.add(ObjectKey::of(&*deployment));
        }
    }

    fn owner_of(&self, set: &ReplicaSet) -> Option<Arc<Deployment>> {
        let reference = controller_of(&set.metadata).filter(|reference| reference.kind == "Deployment")?;
        let owner = self.deployments.get(&ObjectKey::new(namespace(&set.metadata), reference.name.clone()))?;
        (uid(&owner.metadata) == reference.uid).then_some(owner)
    }

    async fn reconcile(&self, key: &ObjectKey) -> Result<Next, ControllerError> {
        let Some(deployment) = self.deployments.get(key) else { return Ok(Next::Done) };
        let deployment = &*deployment;
        let Some(spec) = &deployment.spec else { return Ok(Next::Done) };
        let api: Api<Deployment> = Api::namespaced(self.client.clone(), &key.namespace);
        if selector_is_empty(&spec.selector) {
            return self.report_empty_selector(deployment).await;
        }
        let sets_api: Api<ReplicaSet> = Api::namespaced(self.client.clone(), &key.namespace);
        let deployment_uid = uid(&deployment.metadata);
        let candidates =
            self.replica_sets.controlled_by(deployment_uid).into_iter().chain(self.replica_sets.orphans_in(&key.namespace));
        let sorted = sort_candidates(deployment_uid, is_deleting(&deployment.metadata), &spec.selector, candidates);
        let replica_sets = claim(deployment, &api, &sets_api, sorted).await?;
        let needed = replica_sets.iter().filter(|set| strategy(deployment) == Strategy::Recreate || lacks_available_pods(set));
        let pods = needed.flat_map(|set| self.pods.controlled_by(uid(&set.metadata))).collect();
        let decided = plan(&Observed { deployment, replica_sets, pods, now: self.clock.now() })?;
        self.apply(deployment, &sets_api, decided).await
    }

    async fn report_empty_selector(&self, deployment: &Deployment) -> Result<Next, ControllerError> {
        let text = "This deployment is selecting all pods. A non-empty selector is required.";
        self.recorder.event(deployment, EventKind::Warning, "SelectingAll", text);
        let mut status = deployment.status.clone().unwrap_or_default();
        if status.observed_generation < deployment.metadata.generation {
            status.observed_generation = deployment.metadata.generation;
            self.write_status(deployment, status, None).await?;
        }
        Ok(Next::Done)
    }

    async fn apply(&self, deployment: &Deployment, sets: &Api<ReplicaSet>, plan: Plan) -> Result<Next, ControllerError> {
        if let Some(set) = &plan.create {
            self.create_replica_set(deployment, sets, set).await?;
        }
        for set in &plan.update {
            let set_name = name(&set.set.metadata);
            // This sends the observed resourceVersion, so that a newer change of the ReplicaSet is not overwritten.
            sets.replace(set_name, &PostParams::default(), &set.set)
                .await
                .doing(|| format!("updating replica set {set_name}"))?;
            self.record_scaling_events(deployment, set);
        }
        for set in &plan.delete {
            let set_name = name(&set.metadata);
            let unchanged =
                Preconditions { uid: set.metadata.uid.clone(), resource_version: set.metadata.resource_version.clone() };
            let parameters = DeleteParams::background().preconditions(unchanged);
            match sets.delete(set_name, &parameters).await {
                Err(failure) if is_not_found(&failure) || is_conflict(&failure) => {}
                outcome => drop(outcome.doing(|| format!("deleting replica set {set_name} beyond the history limit"))?),
            }
        }
        self.write_status(deployment, plan.status, plan.revision).await?;
        Ok(plan.requeue_after.map_or(Next::Done, Next::After))
    }

    fn record_scaling_events(&self, deployment: &Deployment, set: &PlannedReplicaSet) {
        for text in &set.scaling_events {
            self.recorder.event(deployment, EventKind::Normal, "ScalingReplicaSet", text.clone());
        }
    }

    async fn create_replica_set(
        &self,
        deployment: &Deployment,
        sets: &Api<ReplicaSet>,
        set: &PlannedReplicaSet,
    ) -> Result<(), ControllerError> {
        let set_name = name(&set.set.metadata);
        let doing = || format!("creating replica set {set_name}");
        match sets.create(&PostParams::default(), &set.set).await {
            Ok(_) => {
                self.record_scaling_events(deployment, set);
                Ok(())
            }
            Err(failure) if is_already_exists(&failure) => {
                let taken = sets.get_opt(set_name).await.doing(|| format!("reading replica set {set_name}"))?;
                if taken.as_ref().is_some_and(|taken| was_created_for(taken, deployment)) {
                    return Ok(());
                }
                if taken.is_some() {
                    self.increment_collision_count(deployment).await?;
                }
                Err(failure).doing(doing)
            }
            Err(failure) if is_namespace_terminating(&failure) => Err(failure).doing(doing),
            Err(failure) => {
                let text = format!("Failed to create new replica set {set_name:?}: {}", message(&failure));
                if progress_deadline(deployment).is_some() {
                    let mut status = deployment.status.clone().unwrap_or_default();
                    set_create_error(&mut status, &text, self.clock.now());
                    self.write_status(deployment, status, None).await?;
                }
                self.recorder.event(deployment, EventKind::Warning, REPLICA_SET_CREATE_ERROR, text);
                Err(failure).doing(doing)
            }
        }
    }

    /// A ReplicaSet of another template has the name. The collision count is part of the hash, so the next reconcile uses another
    /// name.
    async fn increment_collision_count(&self, deployment: &Deployment) -> Result<(), ControllerError> {
        let mut status = deployment.status.clone().unwrap_or_default();
        let collisions = status.collision_count.unwrap_or(0).saturating_add(1);
        status.collision_count = Some(collisions);
        info!(deployment = name(&deployment.metadata), collisions, "the name of the new replica set is taken");
        self.write_status(deployment, status, None).await
    }

    /// Writes status and revision if they differ from what was observed.
    async fn write_status(
        &self,
        deployment: &Deployment,
        status: k8s_openapi::api::apps::v1::DeploymentStatus,
        revision: Option<String>,
    ) -> Result<(), ControllerError> {
        let deployment_name = name(&deployment.metadata);
        let mut current = deployment.clone();
        if let Some(revision) = &revision {
            current.metadata.annotations.get_or_insert_default().insert(REVISION.into(), revision.clone());
        }
        if revision.is_none() && deployment.status.as_ref() == Some(&status) {
            return Ok(());
        }
        current.status = Some(status);
        // The server stores the annotation together with the status.
        writes::replace_status(&self.client, &current)
            .await
            .doing(|| format!("writing the status of deployment {deployment_name}"))
    }
}

/// Whether this is the ReplicaSet that we tried to create: an earlier reconcile created it, and the cache does not show it yet.
fn was_created_for(set: &ReplicaSet, deployment: &Deployment) -> bool {
    let template = set.spec.as_ref().and_then(|spec| spec.template.as_ref());
    let wanted = deployment.spec.as_ref().map(|spec| &spec.template);
    controller_of(&set.metadata).is_some_and(|owner| owner.uid == uid(&deployment.metadata))
        && matches!((template, wanted), (Some(template), Some(wanted)) if same_template(template, wanted))
}

fn set_create_error(status: &mut k8s_openapi::api::apps::v1::DeploymentStatus, text: &str, now: jiff::Timestamp) {
    set(status, condition(PROGRESSING, "False", REPLICA_SET_CREATE_ERROR, text, now));
}
