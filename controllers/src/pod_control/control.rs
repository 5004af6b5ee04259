//! Follows owners and their pods, and decides which pods an owner has.

use std::sync::Arc;

use k8s_openapi::{NamespaceResourceScope, apimachinery::pkg::apis::meta::v1::ObjectMeta};
use kube::{Api, Client, Resource};
use trireme_controlloop::{
    Change, ControllerError, Expectations, Informer, ObjectKey, Recorder, WorkQueue,
    claim::{claim, selector_is_empty, selector_matches, sort_candidates},
    expectations,
    informer::Watched,
    meta::{controller_of, is_deleting, namespace, uid},
    weak_handler,
};
use trireme_placement::pod_summary::PodSummary;

use super::owner::PodOwner;
use crate::context::ControllerContext;

/// The pods of all owners of kind `O`.
pub struct PodControl<O> {
    pub owners: Arc<Informer<O>>,
    pub pods: Arc<Informer<PodSummary>>,
    pub(super) expectations: Expectations,
    pub(super) recorder: Recorder,
    pub client: Client,
    queue: Arc<WorkQueue<ObjectKey>>,
}

impl<O: PodOwner> PodControl<O> {
    /// From now on, an owner is added to `queue` when it changes, or one of its pods, or a pod that it could adopt.
    pub fn new(context: &ControllerContext, queue: &Arc<WorkQueue<ObjectKey>>) -> Arc<Self> {
        let control = Arc::new(PodControl {
            owners: context.informers.get(),
            pods: context.informers.get(),
            expectations: Expectations::default(),
            recorder: context.recorder.clone(),
            client: context.client.clone(),
            queue: queue.clone(),
        });
        control.owners.on_change(weak_handler(&control, Self::owner_changed));
        control.pods.on_later_change(weak_handler(&control, Self::pod_changed));
        control
    }

    /// The objects of any kind in the owner's namespace.
    pub fn api<T: Watched + Resource<Scope = NamespaceResourceScope>>(&self, owner: &O) -> Api<T> {
        Api::namespaced(self.client.clone(), namespace(owner.meta()))
    }

    /// Whether the cache shows all pods that were created or deleted for the owner. Ask before reading the cache: any later
    /// change is then either in the cache or still expected.
    pub fn may_act(&self, owner: &O) -> bool {
        let satisfied = self.expectations.satisfied(uid(owner.meta()));
        if !satisfied {
            self.recheck_at_timeout(owner);
        }
        satisfied
    }

    /// An expected change may never be seen, such as a pod that is created and deleted while the watch is broken.
    pub(super) fn recheck_at_timeout(&self, owner: &O) {
        self.queue.add_after(ObjectKey::of(owner), expectations::TIMEOUT);
    }

    /// Adopts and releases pods by the owner's selector, and returns its pods. Pods that are not `relevant` are ignored.
    pub async fn claim(
        &self,
        owner: &O,
        relevant: impl Fn(&PodSummary) -> bool,
    ) -> Result<Vec<Arc<PodSummary>>, ControllerError> {
        let mut candidates = self.pods.claimable_by(owner.meta());
        candidates.retain(|pod| relevant(pod));
        self.claim_among(owner, candidates).await
    }

    /// Like [`Self::claim`], for dependents of any kind.
    pub async fn claim_among<T: Watched + Resource<Scope = NamespaceResourceScope>>(
        &self,
        owner: &O,
        candidates: Vec<Arc<T>>,
    ) -> Result<Vec<Arc<T>>, ControllerError> {
        let meta = owner.meta();
        let sorted = sort_candidates(uid(meta), is_deleting(meta), &owner.selector(), candidates);
        claim(owner, &self.api(owner), &self.api(owner), sorted).await
    }

    /// The owner that a dependent's controller reference names, if it is of this kind and still the same object.
    pub fn owner_of(&self, dependent: &ObjectMeta) -> Option<Arc<O>> {
        let reference = controller_of(dependent).filter(|reference| reference.kind == O::kind(&()))?;
        let owner = self.owners.get(&ObjectKey::new(namespace(dependent), reference.name.clone()))?;
        (uid(owner.meta()) == reference.uid).then_some(owner)
    }

    /// Queues the owners that have a dependent, had it, or could adopt it.
    pub fn dependent_changed<T: Watched>(&self, change: &Change<T>) {
        let meta = change.object().meta();
        self.queue_owner_of(meta);
        match change {
            Change::Added(_) => self.queue_adopters(meta),
            Change::Updated { old, .. }
                if controller_of(old.meta()) != controller_of(meta) || old.meta().labels != meta.labels =>
            {
                self.queue_owner_of(old.meta());
                self.queue_adopters(meta);
            }
            Change::Updated { .. } | Change::Deleted(_) => {}
        }
    }

    /// Ignores the UID: an owner that was created again may wait for a name that a dependent of its predecessor has.
    fn queue_owner_of(&self, dependent: &ObjectMeta) {
        if let Some(reference) = controller_of(dependent).filter(|reference| reference.kind == O::kind(&())) {
            self.queue.add(ObjectKey::new(namespace(dependent), reference.name.clone()));
        }
    }

    fn queue_adopters(&self, dependent: &ObjectMeta) {
        if controller_of(dependent).is_some() || is_deleting(dependent) {
            return;
        }
        for owner in self.owners.list_in(namespace(dependent)) {
            let selector = owner.selector();
            if !selector_is_empty(&selector) && selector_matches(&selector, dependent.labels.as_ref()) {
                self.queue.add(ObjectKey::of(&*owner));
            }
        }
    }

    fn owner_changed(&self, change: &Change<O>) {
        if let Change::Deleted(owner) = change {
            self.expectations.forget(uid(owner.meta()));
        }
        self.queue.add(ObjectKey::of(&**change.object()));
    }

    fn pod_changed(&self, change: &Change<PodSummary>) {
        let pod = &change.object().metadata;
        match change {
            Change::Added(_) => {
                if let Some(owner) = self.owner_of(pod) {
                    self.expectations.creation_observed(uid(owner.meta()));
                }
            }
            Change::Updated { old, .. } if controller_of(&old.metadata) != controller_of(pod) => self.pod_left(&old.metadata),
            Change::Updated { .. } => {}
            Change::Deleted(_) => self.pod_left(pod),
        }
        // The deletion has been seen, although the pod may take its grace period to end.
        if is_deleting(pod) {
            self.pod_left(pod);
        }
        self.dependent_changed(change);
    }

    fn pod_left(&self, pod: &ObjectMeta) {
        if let Some(owner) = controller_of(pod) {
            self.expectations.deletion_observed(&owner.uid, uid(pod));
        }
    }
}
