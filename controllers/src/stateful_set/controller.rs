//! The StatefulSet controller: reads one set's pods and revisions, and carries out the plan for it.

use std::sync::Arc;

use futures::future::BoxFuture;
use k8s_openapi::{
    api::{
        apps::v1::{ControllerRevision, StatefulSet},
        core::v1::PodTemplateSpec,
    },
    apimachinery::pkg::apis::meta::v1::LabelSelector,
};
use kube::{
    ResourceExt,
    api::{Patch, PatchParams},
};
use serde_json::json;
use trireme_controlloop::{
    ControllerError, Next, ObjectKey, WorkQueue,
    error::Doing,
    meta::{is_deleting, name},
};
use trireme_placement::pod_summary::PodSummary;
use trireme_primitives::clock::Clock;

use super::{
    claims::Claims,
    identity::{Members, Ordinal, POD_NAME_LABEL, identity_labels, new_pod, ordinal_of},
    plan::{Observed, Plan},
    retention::Member,
    status::status,
};
use crate::{
    common::placed::FollowPlacements,
    context::ControllerContext,
    pod_control::{
        PodControl, PodOwner, PodWrite, next_availability,
        revision_history::{History, RevisionOwner, Revisions, revision_of, template_of},
        slow_start,
    },
};

pub const NAME: &str = "statefulset-controller";

impl PodOwner for StatefulSet {
    fn selector(&self) -> LabelSelector {
        self.spec.as_ref().map(|spec| spec.selector.clone()).unwrap_or_default()
    }

    fn event_message(&self, write: PodWrite, pod: &str, failure: Option<&str>) -> String {
        let outcome = failure.map_or("successful".to_owned(), |failure| format!("failed error: {failure}"));
        format!("{write:?} Pod {pod} in StatefulSet {} {outcome}", name(&self.metadata))
    }
}

impl RevisionOwner for StatefulSet {
    const HASH_LABEL: &'static str = "controller.kubernetes.io/hash";

    fn collision_count(&self) -> Option<i32> {
        self.status.as_ref()?.collision_count
    }

    fn history_limit(&self) -> Option<i32> {
        self.spec.as_ref()?.revision_history_limit
    }

    fn pod_label(revision: &ControllerRevision) -> &str {
        name(&revision.metadata)
    }
}

struct Controller {
    control: Arc<PodControl<StatefulSet>>,
    history: History<StatefulSet>,
    claims: Claims,
    queue: Arc<WorkQueue<ObjectKey>>,
    clock: Arc<dyn Clock>,
}

pub fn start(context: ControllerContext) -> BoxFuture<'static, ()> {
    let queue = WorkQueue::new(NAME, context.seed);
    let control = PodControl::new(&context, &queue);
    let controller = Arc::new(Controller {
        history: History::new(&context, &control),
        claims: Claims { cache: context.informers.get(), control: control.clone(), recorder: context.recorder.clone() },
        control,
        queue,
        clock: context.clock.clone(),
    });
    context
        .control_loop(&controller, &controller.queue)
        .reads(&controller.control.owners)
        .except_placed(&context.config.placed, &controller.control.owners)
        .reads(&controller.control.pods)
        .reads(&controller.history.cache)
        .on(&controller.claims.cache, |controller, change| {
            for set in controller.claims.possible_sets(change.object()) {
                controller.queue.add(set);
            }
        })
        .run(|controller, key| async move { controller.reconcile(&key).await })
}

impl Controller {
    async fn reconcile(&self, key: &ObjectKey) -> Result<Next, ControllerError> {
        let Some(set) = self.control.owners.get(key) else { return Ok(Next::Done) };
        if is_deleting(&set.metadata) {
            return Ok(Next::Done);
        }
        let Some(spec) = set.spec.as_ref() else { return Ok(Next::Done) };
        let revisions = self.history.record(&set, &spec.template).await?;
        let may_act = self.control.may_act(&set);
        let pods = self.control.claim(&set, |pod| ordinal_of(&set, pod).is_some()).await?;
        let members: Members = pods.iter().filter_map(|pod| Some((ordinal_of(&set, pod)?, pod.clone()))).collect();
        let update_revision = name(&revisions.newest.metadata);
        let earlier = self.earlier_revision(&set, &members, &revisions).await?;
        let (current_revision, current_template) =
            earlier.as_ref().map_or((update_revision, &spec.template), |(name, template)| (name, template));
        let observed = Observed { spec, members: &members, current_revision, update_revision, now: self.clock.now() };

        let plan = observed.plan();
        let maintained = self.maintain_members(&set, &members, &plan).await;
        let applied = if may_act { self.apply(&set, &observed, &plan, current_template).await } else { Ok(()) };
        let status = Some(status(&set, &observed, revisions.collision_count));
        if status != set.status {
            self.control.write_status(&StatefulSet { status, ..(*set).clone() }).await?;
        }
        if may_act {
            let in_use = pods.iter().map(|pod| revision_of(pod)).chain([current_revision]).collect();
            self.history.prune(&set, &revisions, &in_use).await?;
        }
        applied.and(maintained)?;
        Ok(next_availability(&pods, spec.min_ready_seconds.unwrap_or(0), observed.now).map_or(Next::Done, Next::After))
    }

    /// The name and template of the revision that an unfinished update began from.
    async fn earlier_revision(
        &self,
        set: &StatefulSet,
        members: &Members,
        revisions: &Revisions,
    ) -> Result<Option<(String, PodTemplateSpec)>, ControllerError> {
        let cached = |wanted: &str| revisions.older.iter().find(|revision| name(&revision.metadata) == wanted).cloned();
        let revision = match set.status.as_ref().and_then(|status| status.current_revision.as_deref()) {
            // The set has adopted its pods, or the controller stopped before it wrote the first status.
            None | Some("") => members.values().next().and_then(|pod| cached(revision_of(pod))),
            Some(current) if current == name(&revisions.newest.metadata) => None,
            Some(current) => match cached(current) {
                // If only the cache lacked it, the pods below the partition would be updated.
                None => self.history.list(set).await?.into_iter().find(|revision| name(&revision.metadata) == current),
                found => found,
            },
        };
        Ok(revision.and_then(|revision| Some((revision.name_any(), template_of(&revision)?))))
    }

    /// Corrects the labels and claims of the existing pods. A failure for one does not hold up the others.
    async fn maintain_members(&self, set: &StatefulSet, members: &Members, plan: &Plan) -> Result<(), ControllerError> {
        let mut outcome = self.claims.maintain_unused(set, members).await;
        for (&ordinal, pod) in members {
            let member = Member { set, ordinal, pod: Some(pod) };
            // While a wanted pod is down, a surplus one may have the only good copy of the data.
            if !(plan.is_scale_down_blocked && member.loses_claims()) {
                outcome = outcome.and(self.claims.maintain(member).await);
            }
            if pod.labels().get(POD_NAME_LABEL) != pod.metadata.name.as_ref() {
                outcome = outcome.and(self.label(set, ordinal, pod).await);
            }
        }
        outcome
    }

    async fn label(&self, set: &StatefulSet, ordinal: Ordinal, pod: &PodSummary) -> Result<(), ControllerError> {
        let patch = Patch::Merge(json!({"metadata": {"uid": pod.metadata.uid, "labels": identity_labels(set, ordinal)}}));
        let name = name(&pod.metadata);
        let outcome = self.control.api::<PodSummary>(set).patch(name, &PatchParams::default(), &patch).await;
        outcome.map(drop).doing(|| format!("labelling {name}"))
    }

    async fn apply(
        &self,
        set: &StatefulSet,
        observed: &Observed<'_>,
        plan: &Plan,
        current_template: &PodTemplateSpec,
    ) -> Result<(), ControllerError> {
        let create = |ordinal| async move {
            if !self.claims.prepare_creation(Member { set, ordinal, pod: None }).await? {
                return Ok(());
            }
            let pod = if ordinal < plan.first_updated {
                new_pod(set, current_template, observed.current_revision, ordinal)
            } else {
                new_pod(set, &observed.spec.template, observed.update_revision, ordinal)
            };
            self.control.create(set, std::iter::once(pod)).await.map_err(ControllerError::from)
        };
        let delete = |ordinal| async move {
            let pod = &observed.members[&ordinal];
            self.claims.prepare_deletion(Member { set, ordinal, pod: Some(pod) }).await?;
            self.control.delete(set, std::slice::from_ref(pod)).await.map_err(ControllerError::from)
        };
        // No pod is deleted while new ones are refused, because it might not come back.
        slow_start(plan.create.clone().into_iter(), create).await?;
        slow_start(plan.delete.clone().into_iter(), delete).await
    }
}
