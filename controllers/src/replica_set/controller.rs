//! The ReplicaSet controller: the reconcile of one owner.

use std::{collections::HashMap, sync::Arc};

use futures::future::BoxFuture;
use k8s_openapi::api::core::v1::Node;
use kube::Api;
use parking_lot::Mutex;
use tokio::time::Instant;
use trireme_controlloop::{
    ControllerError, Informer, Next, ObjectKey, WorkQueue,
    claim::selector_is_empty,
    error::{Doing, is_conflict, is_not_found},
    meta::{controller_of, is_deleting, name, uid},
    writes,
};
use trireme_placement::pod_summary::PodSummary;
use trireme_primitives::{clock::Clock, zones::NO_PREEMPTION};

use super::{
    owner::{Counts, ReplicaOwner},
    plan::{Plan, decide},
    ranking::Spread,
    status::{ReplicaFailure, conditions, count},
    status_write::StatusWrite,
};
use crate::{
    common::{
        placed::FollowPlacements,
        pod_status,
        zones::lost::{REPLACES_LOST_POD, is_lost},
    },
    context::ControllerContext,
    node_lifecycle::zone_of,
    pod_control::{PodControl, PodWriteError, next_availability, pod_from_template},
};

struct Controller<O> {
    control: Arc<PodControl<O>>,
    nodes: Arc<Informer<Node>>,
    clock: Arc<dyn Clock>,
    /// The last write of each owner's status.
    status_writes: Mutex<HashMap<ObjectKey, StatusWrite>>,
}

/// Starts the controller for owners of kind `O`.
pub fn start<O: ReplicaOwner>(context: ControllerContext) -> BoxFuture<'static, ()> {
    let queue = WorkQueue::new(O::CONTROLLER_NAME, context.seed);
    let controller = Arc::new(Controller::<O> {
        control: PodControl::new(&context, &queue),
        nodes: context.informers.get(),
        clock: context.clock.clone(),
        status_writes: Mutex::default(),
    });
    context
        .control_loop(&controller, &queue)
        .reads(&controller.control.owners)
        .except_placed(&context.config.placed, &controller.control.owners)
        .reads(&controller.control.pods)
        .reads(&controller.nodes)
        .run(|controller, key| async move { controller.reconcile(&key).await })
}

impl<O: ReplicaOwner> Controller<O> {
    async fn reconcile(&self, key: &ObjectKey) -> Result<Next, ControllerError> {
        let Some(owner) = self.control.owners.get(key) else {
            self.status_writes.lock().remove(key);
            return Ok(Next::Done);
        };
        let owner = &*owner;
        let may_act = self.control.may_act(owner);
        if selector_is_empty(&owner.selector()) {
            return Ok(Next::Done);
        }
        let controlled = self.control.pods.controlled_by(uid(owner.meta()));
        let terminating = controlled.iter().filter(|pod| is_deleting(&pod.metadata) && !pod_status::is_finished(pod)).count();
        let active = self.control.claim(owner, pod_status::is_active).await?;

        let mut failure = None;
        if may_act && !is_deleting(owner.meta()) {
            failure = self.manage_replicas(owner, &active).await;
        }
        let counts = count(owner, &active, terminating, self.clock.now());
        let last_write = self.status_writes.lock().get(key).copied();
        if failure.is_none()
            && let Some(delay) = last_write.and_then(|last| last.delay_of(counts, Instant::now()))
        {
            return Ok(Next::After(delay));
        }
        self.write_status(owner, counts, failure.as_ref()).await?;
        if let Some(ReplicaFailure::Create(text) | ReplicaFailure::Delete(text)) = failure {
            return Err(ControllerError::NotReady(text));
        }
        Ok(next_availability(&active, owner.min_ready_seconds(), self.clock.now()).map_or(Next::Done, Next::After))
    }

    /// Creates or deletes pods; returns why it failed.
    async fn manage_replicas(&self, owner: &O, active: &[Arc<PodSummary>]) -> Option<ReplicaFailure> {
        match decide(owner.replicas(), active, || self.spread(owner, active), self.clock.now()) {
            Plan::Nothing => None,
            Plan::Create(number) => {
                self.create(owner, number, active).await.map(|error| ReplicaFailure::Create(error.to_string()))
            }
            Plan::Delete(victims) => {
                self.control.delete(owner, &victims).await.err().map(|error| ReplicaFailure::Delete(error.to_string()))
            }
        }
    }

    /// Where the `active` pods are, together with the pods of the other owners of the same parent.
    fn spread(&self, owner: &O, active: &[Arc<PodSummary>]) -> Spread {
        let parent = controller_of(owner.meta()).map(|parent| parent.uid.as_str());
        let siblings = parent.map(|parent| self.control.owners.controlled_by(parent)).unwrap_or_default();
        let others = siblings.iter().filter(|sibling| uid(sibling.meta()) != uid(owner.meta()));
        let theirs: Vec<Arc<PodSummary>> = others.flat_map(|other| self.control.pods.controlled_by(uid(other.meta()))).collect();
        let pods = theirs.iter().filter(|pod| pod_status::is_active(pod)).chain(active);
        Spread::of(pods, |name| self.nodes.get(&ObjectKey::new("", name)).map(|node| zone_of(&node)))
    }

    async fn create(&self, owner: &O, number: usize, active: &[Arc<PodSummary>]) -> Option<PodWriteError> {
        let Some(template) = owner.template() else { return Some(PodWriteError::NoTemplate) };
        let mut pod = pod_from_template(owner, template);
        // The machine may be back in a few seconds. The controller of zones removes the annotation when the policy allows
        // preemption.
        if active.iter().any(|pod| is_lost(pod)) {
            let annotations = pod.metadata.annotations.get_or_insert_default();
            annotations.entry(NO_PREEMPTION.to_owned()).or_insert_with(|| REPLACES_LOST_POD.to_owned());
        }
        self.control.create(owner, std::iter::repeat_n(pod, number)).await.err()
    }

    async fn write_status(&self, owner: &O, counts: Counts, failure: Option<&ReplicaFailure>) -> Result<(), ControllerError> {
        let conditions = conditions(owner.conditions(), failure, self.clock.now());
        if counts == owner.counts() && conditions == owner.conditions() {
            return Ok(());
        }
        let key = ObjectKey::of(owner);
        let previous = self.status_writes.lock().get(&key).copied();
        self.status_writes.lock().insert(key, StatusWrite::new(counts, owner.replicas(), previous, Instant::now()));
        let (api, owner_name): (Api<O>, _) = (self.control.api(owner), name(owner.meta()));
        match writes::replace_status(&self.control.client, &owner.with_status(counts, conditions.clone())).await {
            Err(failure) if is_conflict(&failure) => {
                let fresh = api.get(owner_name).await.doing(|| format!("reading {owner_name}"))?;
                if fresh.meta().uid != owner.meta().uid {
                    return Ok(());
                }
                let outcome = writes::replace_status(&self.control.client, &fresh.with_status(counts, conditions)).await;
                outcome.doing(|| format!("writing the status of {owner_name}"))
            }
            Err(failure) if is_not_found(&failure) => Ok(()),
            outcome => outcome.doing(|| format!("writing the status of {owner_name}")),
        }
    }
}
