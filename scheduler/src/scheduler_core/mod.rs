//! The scheduler without I/O: updates of objects in, actions out. [`crate::driver`] connects it to the API server.

mod decisions;
mod device_pods;
mod devices;
mod updates;

use std::{
    collections::{HashSet, VecDeque},
    fmt::Display,
    sync::Arc,
    time::Duration,
};

use trireme_controlloop::ObjectKey;
use trireme_placement::volumes::VolumeWrite;

use self::device_pods::DevicePods;
use crate::{
    action::Action,
    awaiting_volumes::{PodAwaitingVolumes, PodsAwaitingVolumes},
    cluster::Cluster,
    config::SchedulerConfig,
    forecast::Forecast,
    pod_groups::Groups,
    profile::Profile,
    queue::{Attempts, PendingPods, SchedulingQueue},
    queueing_hints::{self, ClusterEvent},
    schedule::ScheduleAlgorithm,
};

/// The kinds whose first list is complete.
#[derive(Debug, Default)]
struct ListedKinds {
    nodes: bool,
    pods: bool,
    pvcs: bool,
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
    /// The assumed pods whose PVCs are not bound yet.
    awaiting_volumes: PodsAwaitingVolumes,
    /// The assumed pods with ResourceClaims.
    device_pods: DevicePods,
    /// The actions that are decided and that the driver has not fetched yet. They come before the next pod of the queue.
    pending_actions: VecDeque<Action>,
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
            awaiting_volumes: PodsAwaitingVolumes::default(),
            device_pods: DevicePods::default(),
            pending_actions: VecDeque::new(),
            listed: ListedKinds::default(),
            preemption_attempts: 0,
        }
    }

    /// Whether the first lists of the core kinds are complete. Before that, decisions would be based on a part of the cluster.
    pub fn is_ready(&self) -> bool {
        self.listed.nodes
            && self.listed.pods
            && self.listed.pvcs
            && self.listed.volumes
            && self.listed.namespaces
            && self.listed.services
    }

    /// Whether a pod can be scheduled now.
    pub fn has_work(&self) -> bool {
        self.is_ready() && (self.queue.has_active() || !self.pending_actions.is_empty())
    }

    /// Whether [`Self::next`] would return an action that is already decided, without trying another pod.
    pub fn has_decided_action(&self) -> bool {
        !self.pending_actions.is_empty()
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
        self.is_ready().then(|| Forecast::new(self.cluster.clone(), self.queue.unassigned_pods()))
    }

    /// Whether the pod still waits for a node.
    pub fn is_pending(&self, uid: &str) -> bool {
        self.queue.get(uid).is_some()
    }

    /// Moves pods whose back-off or longest wait is over to the active queue, and reports PVCs that are slow to bind.
    pub fn advance(&mut self, now: Duration) {
        self.queue.advance(now);
        while let Some((_, uid)) = self.device_pods.next_deadline().filter(|(until, _)| *until <= now).cloned() {
            self.check_binding_conditions(&uid, now);
        }
        while let Some(waiting) = self.awaiting_volumes.pop_alarm(now) {
            if let Ok(Some(claim)) = waiting.unbound_pvc(&self.cluster, now) {
                let message = format!("waiting for persistentvolumeclaim {claim:?} to be bound for node {:?}", waiting.node);
                self.pending_actions.push_back(Action::WarnBindingProblem { pod: waiting.pod, message });
            } else {
                self.bind_if_volumes_are_bound(waiting, now);
            }
        }
    }

    /// When [`Self::advance`] has something to do.
    pub fn next_wake(&self) -> Option<Duration> {
        let deadline = self.device_pods.next_deadline().map(|(until, _)| *until);
        self.queue.next_timer().into_iter().chain(self.awaiting_volumes.next_alarm()).chain(deadline).min()
    }

    /// Retries the unschedulable pods that the event may help.
    fn requeue_pods(&mut self, event: ClusterEvent<'_>, now: Duration) {
        let namespaces = self.cluster.namespaces();
        self.queue.requeue_if(now, |pod, plugin| queueing_hints::may_help(event, pod, plugin, namespaces));
    }

    fn on_pvc_changed(&mut self, claim: &ObjectKey, now: Duration) {
        // No pod has been tried during the first lists.
        if self.is_ready() {
            for waiting in self.awaiting_volumes.using(claim) {
                self.bind_if_volumes_are_bound(waiting, now);
            }
            self.requeue_pods(ClusterEvent::PvcChanged(claim), now);
        }
    }

    fn bind_if_volumes_are_bound(&mut self, waiting: PodAwaitingVolumes, now: Duration) {
        match waiting.unbound_pvc(&self.cluster, now) {
            Ok(Some(_)) => {}
            Ok(None) => {
                self.awaiting_volumes.remove(&waiting.pod.uid);
                self.pending_actions.push_back(Action::Bind { pod: waiting.pod, node: waiting.node });
            }
            Err(why) => self.fail_volume_binding(&waiting.pod.uid, why, now),
        }
    }

    fn fail_volume_binding(&mut self, uid: &str, why: impl Display, now: Duration) {
        if let Some(PodAwaitingVolumes { pod, .. }) = self.awaiting_volumes.remove(uid) {
            let message = format!("running PreBind plugin \"VolumeBinding\": binding volumes: {why}");
            self.pending_actions.push_back(Action::WarnBindingProblem { pod, message });
            self.on_binding_failed(uid, now);
        }
    }

    /// Undoes the assignment of a pod, and the assumption of those writes of [`Action::BindVolumes`] that were not made.
    pub fn on_volume_writes_failed(&mut self, uid: &str, writes: &[VolumeWrite], why: &str, now: Duration) {
        self.fail_volume_binding(uid, why, now);
        self.forget_volume_writes(writes, now);
    }

    fn forget_volume_writes(&mut self, writes: &[VolumeWrite], now: Duration) {
        let claims: Vec<ObjectKey> = writes.iter().filter_map(|write| self.cluster.storage.forget(write)).collect();
        for claim in &claims {
            self.on_pvc_changed(claim, now);
        }
        self.requeue_pods(ClusterEvent::StorageOfferChanged, now);
    }

    /// Undoes the assignment of a pod that could not be bound.
    pub fn on_binding_failed(&mut self, uid: &str, now: Duration) {
        // The watch may have shown meanwhile that the pod is bound or deleted.
        if !self.assumed.remove(uid) {
            return;
        }
        if let Some(device_pod) = self.device_pods.take(uid) {
            self.release_devices(device_pod, now);
        }
        if let Some((pod, _)) = self.cluster.remove_pod(uid) {
            self.queue.back_off(uid, now);
            self.requeue_pods(ClusterEvent::AssignedPodDeleted(&pod), now);
        }
    }
}
