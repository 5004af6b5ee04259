//! The scheduler without I/O: updates of objects in, actions out. [`crate::driver`] connects it to the API server.

mod claimed_pods;
mod decisions;
mod devices;
mod updates;

use std::{
    collections::{HashSet, VecDeque},
    sync::Arc,
    time::Duration,
};

use trireme_controlloop::ObjectKey;
use trireme_placement::volumes::VolumeWrite;

use self::claimed_pods::ClaimedPods;
use crate::{
    action::Action,
    cluster::Cluster,
    config::SchedulerConfig,
    forecast::Forecast,
    pod_groups::Groups,
    profile::Profile,
    queue::{Attempts, PendingPods, SchedulingQueue},
    queueing_hints::{self, ClusterEvent},
    schedule::ScheduleAlgorithm,
    waiting_pods::{WaitingPod, WaitingPods},
};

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
    profiles: Vec<Arc<Profile>>,
    cluster: Cluster,
    groups: Groups,
    queue: SchedulingQueue,
    algorithm: ScheduleAlgorithm,
    /// Pods that are assigned to a node in `cluster`, but whose binding the watch has not delivered yet.
    assumed: HashSet<Arc<str>>,
    /// The assumed pods whose claims are not bound yet.
    waiting: WaitingPods,
    /// The assumed pods with ResourceClaims.
    claimed: ClaimedPods,
    /// Actions that are decided. They come before the next pod of the queue.
    due: VecDeque<Action>,
    listed: ListedKinds,
    /// How often it has searched for pods to preempt.
    preemption_attempts: u64,
}

impl SchedulerCore {
    pub fn new(config: &SchedulerConfig) -> Self {
        // `--runtime-config` can switch these kinds off, so only the pods that need them wait for their lists.
        let mut cluster = Cluster::new();
        cluster.storage.csi.unlisted = ["CSIDriver", "CSINode", "CSIStorageCapacity", "VolumeAttachment"].into();
        let mut device_kinds = vec!["DeviceClass", "ResourceClaim", "ResourceSlice"];
        if config.has_device_taint_rules {
            device_kinds.push("DeviceTaintRule");
        }
        cluster.change_devices(|view| view.unlisted = device_kinds.into_iter().collect());
        Self {
            profiles: config.profiles.clone(),
            groups: Groups::default(),
            cluster,
            queue: SchedulingQueue::new(config.backoff),
            algorithm: ScheduleAlgorithm::new(config.seed),
            assumed: HashSet::new(),
            waiting: WaitingPods::default(),
            claimed: ClaimedPods::default(),
            due: VecDeque::new(),
            listed: ListedKinds::default(),
            preemption_attempts: 0,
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

    /// Whether [`Self::next`] would return an action that is already decided, without trying another pod.
    pub fn has_decided_action(&self) -> bool {
        !self.due.is_empty()
    }

    pub fn attempts(&self, uid: &str) -> Attempts {
        self.queue.attempts(uid)
    }

    pub fn pending_pods(&self) -> PendingPods {
        self.queue.pending_pods()
    }

    pub fn preemption_attempts(&self) -> u64 {
        self.preemption_attempts
    }

    /// A copy of the view with the pods that wait for a node. `None` until [`Self::is_ready`].
    pub fn forecast(&self) -> Option<Forecast> {
        self.is_ready().then(|| Forecast::new(self.cluster.clone(), self.queue.waiting_pods()))
    }

    /// Whether the pod still waits for a node.
    pub fn is_pending(&self, uid: &str) -> bool {
        self.queue.get(uid).is_some()
    }

    /// Moves pods whose back-off or longest wait is over to the active queue, and reports claims that are slow to bind.
    pub fn advance(&mut self, now: Duration) {
        self.queue.advance(now);
        while let Some((_, uid)) = self.claimed.next_deadline().filter(|(until, _)| *until <= now).cloned() {
            self.check_binding_conditions(&uid, now);
        }
        while let Some(waiting) = self.waiting.pop_alarm(now) {
            if let Ok(Some(claim)) = waiting.unbound_claim(&self.cluster, now) {
                let message = format!("waiting for persistentvolumeclaim {claim:?} to be bound for node {:?}", waiting.node);
                self.due.push_back(Action::ReportBinding { pod: waiting.pod, message });
            } else {
                self.check_waiting_pod(waiting, now);
            }
        }
    }

    /// When [`Self::advance`] has something to do.
    pub fn next_wake(&self) -> Option<Duration> {
        let deadline = self.claimed.next_deadline().map(|(until, _)| *until);
        self.queue.next_timer().into_iter().chain(self.waiting.next_alarm()).chain(deadline).min()
    }

    /// Retries the unschedulable pods that the event may help.
    fn requeue_pods(&mut self, event: ClusterEvent<'_>, now: Duration) {
        let namespaces = self.cluster.namespaces();
        self.queue.requeue_if(now, |pod, plugin| queueing_hints::may_help(event, pod, plugin, namespaces));
    }

    fn on_claim_changed(&mut self, claim: &ObjectKey, now: Duration) {
        // No pod has been tried during the first lists.
        if self.is_ready() {
            for waiting in self.waiting.using(claim) {
                self.check_waiting_pod(waiting, now);
            }
            self.requeue_pods(ClusterEvent::ClaimChanged(claim), now);
        }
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
            self.due.push_back(Action::ReportBinding { pod, message });
            self.on_binding_failed(uid, now);
        }
    }

    /// Undoes the assignment of a pod, and the assumption of those writes of [`Action::BindVolumes`] that were not made.
    pub fn on_volume_writes_failed(&mut self, uid: &str, writes: &[VolumeWrite], why: &str, now: Duration) {
        self.stop_waiting(uid, why, now);
        self.forget_volume_writes(writes, now);
    }

    fn forget_volume_writes(&mut self, writes: &[VolumeWrite], now: Duration) {
        let claims: Vec<ObjectKey> = writes.iter().filter_map(|write| self.cluster.storage.forget(write)).collect();
        for claim in &claims {
            self.on_claim_changed(claim, now);
        }
        self.requeue_pods(ClusterEvent::StorageOfferChanged, now);
    }

    /// Undoes the assignment of a pod that could not be bound.
    pub fn on_binding_failed(&mut self, uid: &str, now: Duration) {
        // The watch may have shown meanwhile that the pod is bound or deleted.
        if !self.assumed.remove(uid) {
            return;
        }
        if let Some(claimed) = self.claimed.take(uid) {
            self.give_up(claimed, now);
        }
        if let Some((pod, _)) = self.cluster.remove_pod(uid) {
            self.queue.back_off(uid, now);
            self.requeue_pods(ClusterEvent::AssignedPodDeleted(&pod), now);
        }
    }
}
