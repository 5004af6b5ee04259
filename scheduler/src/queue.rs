//! The queue of pods without a node. As in Kubernetes, a pod is active (ready to be scheduled), in back-off, or unschedulable
//! until an event that may help it. Times are durations since a fixed moment.
//!
//! Unschedulable pods that would all fail in the same way form an equivalence class. An event wakes only the first pod of a
//! class, and that pod wakes its next peer unless it returns to the class. So the cost of an event does not depend on the size of
//! a class.

use std::{
    cmp::Reverse,
    collections::{BTreeMap, BTreeSet, HashMap},
    sync::Arc,
    time::Duration,
};

use trireme_controlloop::ObjectKey;

use crate::{config::Backoff, pod::PodInfo, rejection::Plugin};

/// An unschedulable pod is retried after this time even without an event that may help it.
const MAX_UNSCHEDULABLE_TIME: Duration = Duration::from_secs(5 * 60);

#[derive(Clone, Debug, PartialEq, Eq)]
enum PodState {
    Active,
    Backoff {
        until: Duration,
    },
    /// No node fits the pod.
    Unschedulable {
        class: Arc<str>,
        backoff_until: Duration,
        until: Duration,
    },
    /// The pod has scheduling gates.
    Gated,
    /// The pod is being scheduled or bound.
    InFlight,
}

/// The attempts to schedule one pod, including the one that is in flight.
#[derive(Clone, Copy, Debug, Default)]
pub struct Attempts {
    pub count: u32,
    pub first_started: Duration,
    pub last_started: Duration,
}

/// How many pods are in each part of the queue.
#[derive(Clone, Copy, Debug, Default)]
pub struct PendingPods {
    pub active: i64,
    pub backoff: i64,
    pub unschedulable: i64,
    pub gated: i64,
}

impl PendingPods {
    fn add(&mut self, state: &PodState, change: i64) {
        match state {
            PodState::Active => self.active += change,
            PodState::Backoff { .. } => self.backoff += change,
            PodState::Unschedulable { .. } => self.unschedulable += change,
            PodState::Gated => self.gated += change,
            PodState::InFlight => {}
        }
    }
}

#[derive(Debug)]
struct QueuedPod {
    pod: Arc<PodInfo>,
    /// Increases with each added pod.
    sequence: u64,
    attempts: Attempts,
    state: PodState,
    /// The class whose next pod this one must wake.
    woken_from: Option<Arc<str>>,
}

/// Pods by a key and their sequence number.
type Ordered<K> = BTreeMap<(K, u64), Arc<PodInfo>>;

#[derive(Debug, Default)]
struct EquivalenceClass {
    /// The filters that rejected nodes. Without any, every event may help.
    plugins: BTreeSet<Plugin>,
    /// By the end of their back-off. Never empty.
    pods: Ordered<Duration>,
}

/// The pods without a node, by uid.
#[derive(Debug, Default)]
pub struct SchedulingQueue {
    backoff: Backoff,
    entries: HashMap<Arc<str>, QueuedPod>,
    active: Ordered<Reverse<i32>>,
    /// When pods become active by themselves.
    timers: Ordered<Duration>,
    classes: HashMap<Arc<str>, EquivalenceClass>,
    /// The pods of each PodGroup that are neither gated nor in flight, in the order of `active`.
    groups: HashMap<ObjectKey, Ordered<Reverse<i32>>>,
    /// The uids of the pods that use each ResourceClaim.
    claim_users: BTreeSet<(ObjectKey, Arc<str>)>,
    next_sequence: u64,
    pending: PendingPods,
}

impl SchedulingQueue {
    pub fn new(backoff: Backoff) -> Self {
        Self { backoff, ..Self::default() }
    }

    /// Adds a pod, or updates one that has changed. It then becomes active, because it may fit now.
    pub fn add_or_update(&mut self, pod: Arc<PodInfo>) {
        let mut entry = match self.take(&pod.uid) {
            Some(entry) => entry,
            None => {
                self.next_sequence += 1;
                QueuedPod {
                    pod: Arc::clone(&pod),
                    sequence: self.next_sequence,
                    attempts: Attempts::default(),
                    state: active_or_gated(&pod),
                    woken_from: None,
                }
            }
        };
        if !matches!(entry.state, PodState::InFlight | PodState::Backoff { .. }) {
            entry.state = active_or_gated(&pod);
        }
        // The controller has just created a claim for it.
        if entry.pod.devices.claims != pod.devices.claims && entry.state != PodState::InFlight {
            entry.state = active_or_gated(&pod);
        }
        self.remove_claim_user(&entry.pod);
        self.claim_users.extend(pod.devices.claim_keys(pod.namespace()).map(|claim| (claim, Arc::clone(&pod.uid))));
        entry.pod = pod;
        self.put(entry);
    }

    /// The pods that are neither gated nor being bound, in any order.
    pub fn unassigned_pods(&self) -> Vec<Arc<PodInfo>> {
        let waiting = self.entries.values().filter(|entry| !matches!(entry.state, PodState::Gated | PodState::InFlight));
        waiting.map(|entry| Arc::clone(&entry.pod)).collect()
    }

    pub fn remove(&mut self, uid: &str, now: Duration) {
        self.wake_next_peer(uid, now);
        if let Some(entry) = self.take(uid) {
            self.remove_claim_user(&entry.pod);
        }
    }

    fn remove_claim_user(&mut self, pod: &PodInfo) {
        for claim in pod.devices.claim_keys(pod.namespace()) {
            self.claim_users.remove(&(claim, Arc::clone(&pod.uid)));
        }
    }

    /// The uids of the pods that use a ResourceClaim.
    pub fn users_of(&self, claim: &ObjectKey) -> impl Iterator<Item = Arc<str>> {
        let entries = self.claim_users.range((claim.clone(), Arc::from(""))..).take_while(move |(key, _)| key == claim);
        entries.map(|(_, uid)| Arc::clone(uid))
    }

    /// Removes an entry from all indexes. Only this function and [`Self::put`] change them.
    fn take(&mut self, uid: &str) -> Option<QueuedPod> {
        let entry = self.entries.remove(uid)?;
        self.pending.add(&entry.state, -1);
        let rank = (Reverse(entry.pod.priority), entry.sequence);
        match &entry.state {
            PodState::Gated | PodState::InFlight => return Some(entry),
            PodState::Active => _ = self.active.remove(&rank),
            PodState::Backoff { until } => _ = self.timers.remove(&(*until, entry.sequence)),
            PodState::Unschedulable { class, backoff_until, until } => {
                self.timers.remove(&(*until, entry.sequence));
                if self.classes.get_mut(class).is_some_and(|it| removes_last(&mut it.pods, (*backoff_until, entry.sequence))) {
                    self.classes.remove(class);
                }
            }
        }
        if let Some(group) = &entry.pod.group
            && self.groups.get_mut(group).is_some_and(|pods| removes_last(pods, rank))
        {
            self.groups.remove(group);
        }
        Some(entry)
    }

    fn put(&mut self, entry: QueuedPod) {
        self.pending.add(&entry.state, 1);
        let rank = (Reverse(entry.pod.priority), entry.sequence);
        match &entry.state {
            PodState::Gated | PodState::InFlight => {}
            PodState::Active => _ = self.active.insert(rank, Arc::clone(&entry.pod)),
            PodState::Backoff { until } => _ = self.timers.insert((*until, entry.sequence), Arc::clone(&entry.pod)),
            PodState::Unschedulable { class, backoff_until, until } => {
                self.timers.insert((*until, entry.sequence), Arc::clone(&entry.pod));
                self.classes
                    .entry(Arc::clone(class))
                    .or_default()
                    .pods
                    .insert((*backoff_until, entry.sequence), Arc::clone(&entry.pod));
            }
        }
        if let Some(group) = &entry.pod.group
            && !matches!(entry.state, PodState::Gated | PodState::InFlight)
        {
            self.groups.entry(group.clone()).or_default().insert(rank, Arc::clone(&entry.pod));
        }
        self.entries.insert(Arc::clone(&entry.pod.uid), entry);
    }

    fn change(&mut self, uid: &str, change: impl FnOnce(&mut QueuedPod)) {
        if let Some(mut entry) = self.take(uid) {
            change(&mut entry);
            self.put(entry);
        }
    }

    /// Makes a pod active at once, whatever its state is, unless it has scheduling gates.
    pub fn activate(&mut self, uid: &str) {
        self.change(uid, |entry| entry.state = active_or_gated(&entry.pod));
    }

    /// Retries an unschedulable pod when its back-off ends.
    pub fn activate_after_backoff(&mut self, uid: &str, now: Duration) {
        if let Some(&PodState::Unschedulable { backoff_until: until, .. }) = self.entries.get(uid).map(|entry| &entry.state) {
            self.change(uid, |entry| {
                entry.state = if until > now { PodState::Backoff { until } } else { active_or_gated(&entry.pod) }
            });
        }
    }

    /// Retries a pod that is unschedulable or in back-off at once, without waiting for the end of its back-off.
    pub fn activate_now_if_waiting(&mut self, uid: &str) {
        if self.entries.get(uid).is_some_and(|it| matches!(it.state, PodState::Unschedulable { .. } | PodState::Backoff { .. })) {
            self.activate(uid);
        }
    }

    pub fn attempts(&self, uid: &str) -> Attempts {
        self.entries.get(uid).map(|entry| entry.attempts).unwrap_or_default()
    }

    pub fn pending_pods(&self) -> PendingPods {
        self.pending
    }

    /// Starts an attempt for the next active pod.
    pub fn pop(&mut self, now: Duration) -> Option<Arc<PodInfo>> {
        let pod = self.active.values().next().cloned()?;
        self.start_attempt(&pod.uid, now);
        Some(pod)
    }

    /// The pod remains in the queue as in flight until it is removed or the attempt fails.
    pub fn start_attempt(&mut self, uid: &str, now: Duration) {
        self.change(uid, |entry| {
            entry.state = PodState::InFlight;
            if entry.attempts.count == 0 {
                entry.attempts.first_started = now;
            }
            entry.attempts.last_started = now;
            entry.attempts.count = entry.attempts.count.saturating_add(1);
        });
    }

    /// Wakes the next pod of the class that this pod came from. Call it when the pod has found a node.
    pub fn wake_next_peer(&mut self, uid: &str, now: Duration) {
        if let Some(class) = self.entries.get_mut(uid).and_then(|entry| entry.woken_from.take()) {
            self.wake_first(class, now);
        }
    }

    /// Wakes the first pod of an equivalence class. That pod still waits until its back-off ends.
    fn wake_first(&mut self, class: Arc<str>, now: Duration) {
        let Some((&(until, _), pod)) = self.classes.get(&class).and_then(|class| class.pods.first_key_value()) else { return };
        self.change(&Arc::clone(&pod.uid), |entry| {
            entry.state = if until > now { PodState::Backoff { until } } else { active_or_gated(&entry.pod) };
            entry.woken_from = Some(class);
        });
    }

    /// No node fits the pod. `plugins` are the filters that rejected nodes. `key` identifies the pod's equivalence class.
    pub fn mark_unschedulable(&mut self, pod: &PodInfo, plugins: BTreeSet<Plugin>, key: String, now: Duration) {
        let class = self.classes.get_key_value(key.as_str()).map_or_else(|| key.into(), |(known, _)| Arc::clone(known));
        if let Some(entry) = self.entries.get_mut(&pod.uid) {
            entry.woken_from.take_if(|earlier| *earlier == class);
        }
        self.wake_next_peer(&pod.uid, now);
        let backoff = self.backoff;
        self.change(&pod.uid, |entry| {
            let backoff_until = now + backoff.after(entry.attempts.count);
            let until = now + MAX_UNSCHEDULABLE_TIME;
            entry.state = PodState::Unschedulable { class: Arc::clone(&class), backoff_until, until };
        });
        if let Some(class) = self.classes.get_mut(&class) {
            class.plugins = plugins;
        }
    }

    /// The attempt failed for another reason, so the pod is retried after its back-off.
    pub fn back_off(&mut self, uid: &str, now: Duration) {
        let backoff = self.backoff;
        self.change(uid, |entry| entry.state = PodState::Backoff { until: now + backoff.after(entry.attempts.count) });
    }

    /// Wakes the classes for which `may_help` returns true for one of the filters that rejected nodes.
    pub fn requeue_if(&mut self, now: Duration, may_help: impl Fn(&PodInfo, Plugin) -> bool) {
        let mut helped = Vec::new();
        for (key, class) in &self.classes {
            let Some(first) = class.pods.values().next() else { continue };
            if class.plugins.is_empty() || class.plugins.iter().any(|plugin| may_help(first, *plugin)) {
                helped.push(Arc::clone(key));
            }
        }
        for class in helped {
            self.wake_first(class, now);
        }
    }

    /// Activates pods whose back-off is over, and those that were unschedulable for [`MAX_UNSCHEDULABLE_TIME`].
    pub fn advance(&mut self, now: Duration) {
        while let Some((_, pod)) = self.timers.first_key_value().filter(|((until, _), _)| *until <= now) {
            self.activate(&Arc::clone(&pod.uid));
        }
    }

    /// When [`Self::advance`] has something to do.
    pub fn next_timer(&self) -> Option<Duration> {
        self.timers.keys().next().map(|(until, _)| *until)
    }

    /// The pods of a PodGroup that could be scheduled.
    pub fn members(&self, group: &ObjectKey) -> impl ExactSizeIterator<Item = &Arc<PodInfo>> {
        self.groups.get(group).map(BTreeMap::values).unwrap_or_default()
    }

    pub fn has_active(&self) -> bool {
        !self.active.is_empty()
    }

    pub fn get(&self, uid: &str) -> Option<&Arc<PodInfo>> {
        self.entries.get(uid).map(|entry| &entry.pod)
    }
}

fn active_or_gated(pod: &PodInfo) -> PodState {
    if pod.gated { PodState::Gated } else { PodState::Active }
}

/// Removes a pod, and returns whether none is left.
fn removes_last<K: Ord>(pods: &mut Ordered<K>, key: (K, u64)) -> bool {
    pods.remove(&key);
    pods.is_empty()
}
