//! The scheduler without I/O: updates of objects in, actions out. [`crate::driver`] connects it to the API server.

use std::{
    collections::{HashSet, VecDeque},
    sync::Arc,
    time::Duration,
};

use k8s_openapi::api::{core::v1 as core, storage::v1::StorageClass};
use trireme_controlloop::{
    ObjectKey, Update,
    disruption_budget::DisruptionBudget,
    volumes::{Claim, Volume, VolumeExt, VolumeWrite},
};

use crate::{
    cluster::Cluster,
    node::NodeSpec,
    plugins::VolumeFilter,
    pod::{PodInfo, has_ended},
    preemption::{self, PreemptionPlan},
    queue::SchedulingQueue,
    queueing_hints::{self, ClusterEvent},
    schedule::{Decision, ScheduleAlgorithm},
    waiting_pods::{WaitingPod, WaitingPods},
};

/// An update from one of the watches.
#[derive(Debug)]
#[expect(clippy::large_enum_variant, reason = "only one exists at a time, because each is handled at once")]
pub enum ObjectUpdate {
    Node(Update<core::Node>),
    Pod(Update<core::Pod>),
    Claim(Update<Claim>),
    Volume(Update<Volume>),
    StorageClass(Update<StorageClass>),
    Budget(Update<DisruptionBudget>),
    Namespace(Update<core::Namespace>),
    Service(Update<core::Service>),
}

/// What the driver must do for one pod.
#[derive(Clone, Debug)]
pub enum Action {
    Bind {
        pod: Arc<PodInfo>,
        node: Arc<str>,
    },
    /// Reserve volumes, or ask for new ones. `Bind` follows once the pod's claims are bound.
    BindVolumes {
        pod: Arc<PodInfo>,
        writes: Vec<VolumeWrite>,
    },
    /// Report that the binding of the pod's claims is slow or has failed.
    ReportVolumes {
        pod: Arc<PodInfo>,
        message: String,
    },
    /// Report that no node fits the pod, and preempt other pods if that helps.
    ReportUnschedulable {
        pod: Arc<PodInfo>,
        message: String,
        preemption: Option<PreemptionPlan>,
        /// Pods of lower priority that lose their nomination for the same node.
        no_longer_nominated: Vec<Arc<PodInfo>>,
    },
}

/// The kinds whose first list is complete.
#[derive(Debug, Default)]
struct ListedKinds {
    nodes: bool,
    pods: bool,
    claims: bool,
    volumes: bool,
    namespaces: bool,
    services: bool,
}

#[derive(Debug)]
pub struct SchedulerCore {
    scheduler_name: String,
    cluster: Cluster,
    queue: SchedulingQueue,
    algorithm: ScheduleAlgorithm,
    /// Pods that are assigned to a node in `cluster`, but whose binding the watch has not delivered yet.
    assumed: HashSet<Arc<str>>,
    /// The assumed pods whose claims are not bound yet.
    waiting: WaitingPods,
    /// Actions for those pods. They come before the next pod of the queue.
    due: VecDeque<Action>,
    listed: ListedKinds,
}

impl SchedulerCore {
    pub fn new(scheduler_name: String, seed: u64) -> Self {
        Self {
            scheduler_name,
            cluster: Cluster::new(),
            queue: SchedulingQueue::new(),
            algorithm: ScheduleAlgorithm::new(seed),
            assumed: HashSet::new(),
            waiting: WaitingPods::default(),
            due: VecDeque::new(),
            listed: ListedKinds::default(),
        }
    }

    /// Whether the first lists of the core kinds are complete. Before that, decisions would be based on a part of the cluster.
    pub fn is_ready(&self) -> bool {
        self.listed.nodes
            && self.listed.pods
            && self.listed.claims
            && self.listed.volumes
            && self.listed.namespaces
            && self.listed.services
    }

    /// Whether a pod can be scheduled now.
    pub fn has_work(&self) -> bool {
        self.is_ready() && (self.queue.has_active() || !self.due.is_empty())
    }

    /// Whether the pod still waits for a node.
    pub fn is_pending(&self, uid: &str) -> bool {
        self.queue.contains(uid)
    }

    /// Moves pods whose back-off or longest wait is over to the active queue, and reports claims that are slow to bind.
    pub fn advance(&mut self, now: Duration) {
        self.queue.advance(now);
        while let Some(waiting) = self.waiting.pop_alarm(now) {
            if let Ok(Some(claim)) = waiting.unbound_claim(&self.cluster, now) {
                let message = format!("waiting for persistentvolumeclaim {claim:?} to be bound for node {:?}", waiting.node);
                self.due.push_back(Action::ReportVolumes { pod: waiting.pod, message });
            } else {
                self.check_waiting_pod(waiting, now);
            }
        }
    }

    /// When [`Self::advance`] has something to do.
    pub fn next_wake(&self) -> Option<Duration> {
        self.queue.next_backoff().into_iter().chain(self.waiting.next_alarm()).min()
    }

    pub fn apply(&mut self, update: ObjectUpdate, now: Duration) {
        match update {
            ObjectUpdate::Node(update) => self.apply_node(update, now),
            ObjectUpdate::Pod(update) => self.apply_pod(update, now),
            ObjectUpdate::Claim(update) => self.apply_claim(update, now),
            ObjectUpdate::Volume(update) => self.apply_volume(update, now),
            ObjectUpdate::StorageClass(update) => self.apply_class(update, now),
            ObjectUpdate::Budget(Update::Present(budget)) => self.cluster.budgets.set(&budget),
            ObjectUpdate::Budget(Update::Gone { key, .. }) => self.cluster.budgets.remove(&key),
            // Scheduling does not wait for this list, because `--runtime-config` can switch budgets off.
            ObjectUpdate::Budget(Update::Listed) => {}
            ObjectUpdate::Namespace(update) => self.apply_namespace(update, now),
            ObjectUpdate::Service(update) => self.apply_service(update),
        }
    }

    /// Retries the unschedulable pods that the event may help.
    fn requeue_pods(&mut self, event: ClusterEvent<'_>, now: Duration) {
        let namespaces = self.cluster.namespaces();
        self.queue.requeue_if(now, |pod, plugin| queueing_hints::may_help(event, pod, plugin, namespaces));
    }

    fn apply_node(&mut self, update: Update<core::Node>, now: Duration) {
        match update {
            Update::Present(node) => self.set_node(&node, now),
            Update::Gone { key, .. } => {
                self.cluster.remove_node(&key.name);
                self.requeue_pods(ClusterEvent::NodeDeleted, now);
            }
            Update::Listed => self.listed.nodes = true,
        }
    }

    fn set_node(&mut self, node: &core::Node, now: Duration) {
        let Some(name) = node.metadata.name.as_deref() else { return };
        let spec = Arc::new(NodeSpec::new(node));
        let old = self.cluster.set_node(name, Arc::clone(&spec));
        if old.as_ref() != Some(&spec) {
            self.requeue_pods(ClusterEvent::NodeChanged { name, old: old.as_deref(), new: &spec }, now);
        }
    }

    fn apply_pod(&mut self, update: Update<core::Pod>, now: Duration) {
        match update {
            Update::Present(pod) => self.set_pod(&pod, now),
            Update::Gone { uid, .. } => self.remove_pod(&uid, now),
            Update::Listed => self.listed.pods = true,
        }
    }

    fn set_pod(&mut self, object: &core::Pod, now: Duration) {
        let Some(pod) = PodInfo::new(object) else { return };
        let pod = Arc::new(pod);
        if has_ended(object) {
            return self.remove_pod(&pod.uid, now);
        }
        if let Some(node) = &pod.required_node {
            return self.set_assigned_pod(&pod, node, now);
        }
        if self.assumed.contains(&pod.uid) && !(pod.terminating && self.waiting.remove(&pod.uid).is_some()) {
            // This update is older than the binding.
            return;
        }
        if pod.scheduler_name != self.scheduler_name || pod.terminating {
            return self.remove_pod(&pod.uid, now);
        }
        let nominated = object.status.as_ref().and_then(|status| status.nominated_node_name.as_deref());
        if let Some(node) = nominated.filter(|name| !name.is_empty() && self.cluster.nominated_node(&pod.uid).is_none()) {
            self.cluster.nominate(&pod, Some(node));
        }
        self.queue.add_or_update(pod);
    }

    fn set_assigned_pod(&mut self, pod: &Arc<PodInfo>, node: &str, now: Duration) {
        self.queue.remove(&pod.uid);
        self.waiting.remove(&pod.uid);
        let was_assumed = self.assumed.remove(&pod.uid);
        let old = self.cluster.assigned_pod(&pod.uid).cloned();
        if old.as_ref() == Some(pod) {
            return;
        }
        self.cluster.assign(pod, node);
        match old.filter(|_| !was_assumed) {
            None => self.requeue_pods(ClusterEvent::AssignedPodAdded(pod), now),
            Some(old) => self.requeue_pods(ClusterEvent::AssignedPodUpdated { old: &old, new: pod }, now),
        }
    }

    fn remove_pod(&mut self, uid: &str, now: Duration) {
        self.queue.remove(uid);
        self.waiting.remove(uid);
        self.assumed.remove(uid);
        if let Some(pod) = self.cluster.remove_nomination(uid) {
            self.requeue_pods(ClusterEvent::AssignedPodDeleted(&pod), now);
        }
        if let Some((pod, _)) = self.cluster.remove_pod(uid) {
            self.requeue_pods(ClusterEvent::AssignedPodDeleted(&pod), now);
        }
    }

    fn apply_claim(&mut self, update: Update<Claim>, now: Duration) {
        match update {
            Update::Present(claim) => {
                let key = ObjectKey::of(&claim);
                self.cluster.storage.observe_claim(claim);
                self.on_claim_changed(&key, now);
            }
            Update::Gone { key, .. } => {
                self.cluster.storage.remove_claim(&key);
                self.on_claim_changed(&key, now);
            }
            Update::Listed => self.listed.claims = true,
        }
    }

    fn apply_volume(&mut self, update: Update<Volume>, now: Duration) {
        let volumes = &mut self.cluster.storage.volumes;
        let (old_claim, new_claim) = match update {
            Update::Present(volume) => {
                let claims = (volumes.get(&ObjectKey::of(&volume).name).and_then(VolumeExt::claim_key), volume.claim_key());
                volumes.observe(Arc::new(volume));
                if claims.1.is_none() {
                    self.requeue_pods(ClusterEvent::StorageOfferChanged, now);
                }
                claims
            }
            Update::Gone { key, .. } => (volumes.remove(&key.name).and_then(|volume| volume.get().claim_key()), None),
            Update::Listed => return self.listed.volumes = true,
        };
        old_claim.iter().filter(|_| old_claim != new_claim).chain(&new_claim).for_each(|claim| self.on_claim_changed(claim, now));
    }

    fn apply_class(&mut self, update: Update<StorageClass>, now: Duration) {
        match update {
            Update::Present(class) => {
                self.cluster.storage.classes.insert(ObjectKey::of(&class).name, class);
                self.requeue_pods(ClusterEvent::StorageOfferChanged, now);
            }
            Update::Gone { key, .. } => drop(self.cluster.storage.classes.remove(&key.name)),
            // `--runtime-config` can switch classes off, so only pods that need one wait for it.
            Update::Listed => {}
        }
    }

    fn on_claim_changed(&mut self, claim: &ObjectKey, now: Duration) {
        // No pod has been tried during the first lists.
        if self.is_ready() {
            self.waiting.using(claim).into_iter().for_each(|waiting| self.check_waiting_pod(waiting, now));
            self.requeue_pods(ClusterEvent::ClaimChanged(claim), now);
        }
    }

    fn apply_namespace(&mut self, update: Update<core::Namespace>, now: Duration) {
        match update {
            Update::Present(namespace) => {
                let name = namespace.metadata.name.unwrap_or_default();
                self.cluster.set_namespace(&name, namespace.metadata.labels.unwrap_or_default());
                self.requeue_pods(ClusterEvent::NamespaceLabelsChanged, now);
            }
            Update::Gone { key, .. } => self.cluster.remove_namespace(&key.name),
            Update::Listed => self.listed.namespaces = true,
        }
    }

    fn apply_service(&mut self, update: Update<core::Service>) {
        match update {
            Update::Present(service) => {
                let key = ObjectKey::of(&service);
                let selector = service.spec.and_then(|spec| spec.selector).unwrap_or_default();
                self.cluster.set_service(&key.namespace, &key.name, &selector);
            }
            Update::Gone { key, .. } => self.cluster.remove_service(&key.namespace, &key.name),
            Update::Listed => self.listed.services = true,
        }
    }

    /// Schedules the next pod, if one is ready. A pod that fits is assigned to its node at once, before the binding is written.
    pub fn next(&mut self, now: Duration) -> Option<Action> {
        if !self.is_ready() {
            return None;
        }
        if let Some(action) = self.due.pop_front() {
            return Some(action);
        }
        let pod = self.queue.pop()?;
        self.cluster.update_node_order();
        let diagnosis = match self.algorithm.schedule(&pod, &self.cluster) {
            Decision::Node(node) => {
                self.cluster.assign(&pod, &node);
                self.assumed.insert(Arc::clone(&pod.uid));
                return Some(self.start_binding(pod, node, now));
            }
            Decision::Unschedulable(diagnosis) => diagnosis,
        };
        let preemption =
            if diagnosis.nodes == 0 { Err(String::new()) } else { preemption::find_plan(&pod, &mut self.cluster, &diagnosis) };
        let message = diagnosis.message(preemption.as_ref().err().map(String::as_str));
        let mut no_longer_nominated = Vec::new();
        if let Ok(plan) = &preemption {
            no_longer_nominated = self.cluster.remove_lower_nominations(&plan.node, pod.priority);
            self.cluster.nominate(&pod, Some(&plan.node));
        }
        self.queue.mark_unschedulable(&pod.uid, diagnosis.plugins, now);
        Some(Action::ReportUnschedulable { pod, message, preemption: preemption.ok(), no_longer_nominated })
    }

    fn start_binding(&mut self, pod: Arc<PodInfo>, node: Arc<str>, now: Duration) -> Action {
        let cluster = &self.cluster;
        let spec = pod.claims.0.first().and_then(|_| cluster.node(cluster.node_named(&node)?));
        let Some(writes) = spec.and_then(|(_, spec)| VolumeFilter::new(&pod, &cluster.storage).writes(&node, spec)) else {
            return Action::Bind { pod, node };
        };
        writes.iter().for_each(|write| self.cluster.storage.assume(write));
        self.waiting.add(WaitingPod { pod: Arc::clone(&pod), node, since: now });
        Action::BindVolumes { pod, writes }
    }

    fn check_waiting_pod(&mut self, waiting: WaitingPod, now: Duration) {
        match waiting.unbound_claim(&self.cluster, now) {
            Ok(Some(_)) => {}
            Ok(None) => {
                self.waiting.remove(&waiting.pod.uid);
                self.due.push_back(Action::Bind { pod: waiting.pod, node: waiting.node });
            }
            Err(why) => self.stop_waiting(&waiting.pod.uid, &why, now),
        }
    }

    fn stop_waiting(&mut self, uid: &str, why: &str, now: Duration) {
        if let Some(WaitingPod { pod, .. }) = self.waiting.remove(uid) {
            let message = format!("running PreBind plugin \"VolumeBinding\": binding volumes: {why}");
            self.due.push_back(Action::ReportVolumes { pod, message });
            self.on_binding_failed(uid, now);
        }
    }

    /// Undoes the assignment of a pod, and the assumption of those writes of [`Action::BindVolumes`] that were not made.
    pub fn on_volume_writes_failed(&mut self, uid: &str, writes: &[VolumeWrite], why: &str, now: Duration) {
        self.stop_waiting(uid, why, now);
        let claims: Vec<ObjectKey> = writes.iter().filter_map(|write| self.cluster.storage.forget(write)).collect();
        claims.iter().for_each(|claim| self.on_claim_changed(claim, now));
        self.requeue_pods(ClusterEvent::StorageOfferChanged, now);
    }

    /// Undoes the assignment of a pod that could not be bound.
    pub fn on_binding_failed(&mut self, uid: &str, now: Duration) {
        // The watch may have shown meanwhile that the pod is bound or deleted.
        if !self.assumed.remove(uid) {
            return;
        }
        if let Some((pod, _)) = self.cluster.remove_pod(uid) {
            self.queue.back_off(uid, now);
            self.requeue_pods(ClusterEvent::AssignedPodDeleted(&pod), now);
        }
    }
}
