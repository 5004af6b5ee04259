//! Which pods have room on this node. Workers ask here before they start or resize a pod, and other parts end pods through it.
//!
//! Invariant: a pod keeps its room until its sandbox has stopped. The scheduler gives the room away earlier: when the pod is gone
//! from the API or has a final phase there. A new pod that needs this room waits for it, and is not rejected.

use std::{cmp::Reverse, collections::BTreeMap, sync::Arc, time::Duration};

use k8s_openapi::api::core::v1::Pod;
use parking_lot::Mutex;
use tokio::sync::{Notify, watch};
use tokio_util::sync::CancellationToken;

pub use crate::pod::desired::Ending;
use crate::pod::{
    admission::{Demand, NodeView, Shortage},
    desired::{DesiredPod, Presence},
    model, preemption,
    qos::{QosClass, qos_class},
    tracked::PodFailure,
};

pub const PREEMPTION_MESSAGE: &str = "Preempted in order to admit critical pod";

#[derive(Default)]
pub struct Ledger {
    /// The pods that have a worker and have not stopped, by uid.
    entries: Mutex<BTreeMap<String, Entry>>,
    /// Cancelled when all pods that an earlier agent has admitted have their room again.
    pub complete: CancellationToken,
}

struct Entry {
    desired: watch::Sender<DesiredPod>,
    wake: Arc<Notify>,
    /// The pod with its allocated resources, once it is admitted.
    room: Option<(Arc<Pod>, Demand)>,
    deferred: Option<Box<DeferredResize>>,
    stopped: CancellationToken,
}

/// A resize that waits for room.
struct DeferredResize {
    demand: Demand,
    rank: ResizeRank,
}

/// The resize with the highest rank gets free room first. The order of the fields is that of the kubelet's `sortPendingResizes`.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct ResizeRank {
    priority: i32,
    is_guaranteed: bool,
    arrival: Reverse<u64>,
}

impl Entry {
    fn is_leaving(&self) -> bool {
        let desired = self.desired.borrow();
        desired.presence == Presence::Gone || desired.ending.is_some() || model::has_ended(&desired.pod)
    }

    /// The first reason stays, and the shortest grace period.
    fn end(&self, ending: Ending) {
        self.desired.send_modify(|desired| match &mut desired.ending {
            Some(first) => first.max_grace = first.max_grace.min(ending.max_grace),
            None => desired.ending = Some(Box::new(ending)),
        });
    }
}

/// The room that a new pod has got.
pub struct Admitted {
    pub preempted: Vec<Arc<Pod>>,
    /// Each is cancelled when a pod that may still use the room has stopped.
    pub predecessors: Vec<CancellationToken>,
}

impl Ledger {
    /// Adds the worker of a pod. The pod keeps its room if it had another worker before.
    pub fn register(&self, uid: &str, desired: watch::Sender<DesiredPod>, wake: Arc<Notify>) {
        let mut entries = self.entries.lock();
        let (room, stopped) = entries.remove(uid).map(|old| (old.room, old.stopped)).unwrap_or_default();
        entries.insert(uid.to_owned(), Entry { desired, wake, room, deferred: None, stopped });
    }

    /// Gives room to a pod that was admitted before, whether it fits or not.
    pub fn keep(&self, pod: &Arc<Pod>) {
        set_room(&mut self.entries.lock(), pod, Demand::new(pod));
    }

    /// Replaces the copy of an admitted pod by a newer one with the same resources, so that the old one takes no memory.
    pub fn refresh(&self, pod: &Arc<Pod>) {
        if let Some((known, _)) = self.entries.lock().get_mut(model::uid(pod)).and_then(|entry| entry.room.as_mut()) {
            *known = Arc::clone(pod);
        }
    }

    /// Gives room to a new pod. Ends other pods for a critical one.
    ///
    /// # Errors
    /// Why the pod cannot run here. Nothing has changed then.
    pub fn admit(&self, pod: &Arc<Pod>, node: &NodeView) -> Result<Admitted, PodFailure> {
        node.refusal(pod).map_or(Ok(()), Err)?;
        let demand = Demand::new(pod);
        let mut entries = self.entries.lock();
        let mut admitted = Admitted { preempted: Vec::new(), predecessors: Vec::new() };
        let all = demands(others(&entries, pod));
        if demand.port_conflict(&all).is_some() || !node.shortages(&demand, &all).is_empty() {
            let staying: Vec<&Entry> = others(&entries, pod).filter(|other| !other.is_leaving()).collect();
            admitted.preempted = find_room(pod, &demand, node, &staying)?;
            for victim in admitted.preempted.iter().filter_map(|victim| entries.get(model::uid(victim))) {
                victim.end(Ending {
                    reason: "Preempting",
                    message: PREEMPTION_MESSAGE.to_owned(),
                    max_grace: Duration::MAX,
                    disruption: Some("Pod was preempted by Kubelet to accommodate a critical pod.".to_owned()),
                });
            }
            let leaving = others(&entries, pod).filter(|other| other.is_leaving());
            admitted.predecessors = leaving.map(|other| other.stopped.clone()).collect();
        }
        set_room(&mut entries, pod, demand);
        Ok(admitted)
    }

    /// Gives a pod the room for its new requests. It may always shrink.
    ///
    /// # Errors
    /// What is missing. The pod's worker is woken when room becomes free.
    pub fn resize(&self, pod: &Arc<Pod>, node: &NodeView) -> Result<(), Shortage> {
        let demand = Demand::new(pod);
        let mut entries = self.entries.lock();
        let rank = resize_rank(&entries, pod);
        let old = entries.get(model::uid(pod)).and_then(|entry| entry.room.as_ref()).map(|(_, old)| old);
        // It must fit now, and also after the resizes that come first. The second check costs more, and is seldom reached.
        let worst = worst_shortage(&demand, old, &demands(others(&entries, pod)), node)
            .or_else(|| worst_shortage(&demand, old, &demands_after_higher_ranks(&entries, pod, rank, node), node));
        let Some(entry) = entries.get_mut(model::uid(pod)) else { return Ok(()) };
        if let Some(shortage) = worst {
            let before = entry.deferred.replace(Box::new(DeferredResize { demand, rank }));
            // Others may have left the room to the resize that this one replaces.
            if before.is_some_and(|before| before.demand != Demand::new(pod)) {
                wake_waiting(&entries);
            }
            return Err(shortage);
        }
        entry.deferred = None;
        set_room(&mut entries, pod, demand);
        wake_waiting(&entries);
        Ok(())
    }

    /// Forgets the resize that a pod has waited for.
    pub fn cancel_resize(&self, uid: &str) {
        let mut entries = self.entries.lock();
        if entries.get_mut(uid).and_then(|entry| entry.deferred.take()).is_some() {
            wake_waiting(&entries);
        }
    }

    /// Frees the room of a pod of which nothing runs.
    pub fn release(&self, uid: &str) {
        let mut entries = self.entries.lock();
        if let Some(entry) = entries.remove(uid) {
            entry.stopped.cancel();
            wake_waiting(&entries);
        }
    }

    /// Has the pod's worker look at its pod again.
    pub fn wake(&self, uid: &str) {
        if let Some(entry) = self.entries.lock().get(uid) {
            entry.wake.notify_one();
        }
    }

    /// Whether the pod has a worker, and has not stopped.
    pub fn may_run(&self, uid: &str) -> bool {
        self.entries.lock().contains_key(uid)
    }

    /// The pods that are admitted and have not stopped, with their allocated resources.
    pub fn active(&self) -> Vec<Arc<Pod>> {
        self.entries.lock().values().filter_map(|entry| Some(Arc::clone(&entry.room.as_ref()?.0))).collect()
    }

    /// Stops a pod and lets it fail. This starts at once; the future only waits until nothing of the pod runs.
    pub fn end(&self, uid: &str, ending: Ending) -> impl Future<Output = ()> + use<> {
        let stopped = self.entries.lock().get(uid).map(|entry| {
            entry.end(ending);
            entry.stopped.clone()
        });
        async move {
            if let Some(stopped) = stopped {
                stopped.cancelled().await;
            }
        }
    }
}

/// The pods that must end so that a new pod fits next to those that stay.
fn find_room(pod: &Pod, demand: &Demand, node: &NodeView, staying: &[&Entry]) -> Result<Vec<Arc<Pod>>, PodFailure> {
    let taken = demands(staying.iter().copied());
    let shortages = node.shortages(demand, &taken);
    let lack = shortages.first().filter(|_| !model::is_critical(pod)).map(Shortage::refusal);
    lack.or_else(|| demand.port_conflict(&taken)).map_or(Ok(()), Err)?;
    let rooms = staying.iter().filter_map(|entry| entry.room.as_ref());
    preemption::victims(pod, &shortages, rooms.map(|(pod, demand)| (pod, demand)).collect())
}

/// Only a request that grows beyond `old` counts. One that exceeds the node's capacity comes first.
fn worst_shortage(demand: &Demand, old: Option<&Demand>, taken: &[&Demand], node: &NodeView) -> Option<Shortage> {
    let grows = |shortage: &Shortage| old.is_none_or(|old| shortage.requested > old.of(&shortage.resource));
    node.shortages(demand, taken).into_iter().filter(grows).min_by_key(|shortage| shortage.requested <= shortage.capacity)
}

fn resize_rank(entries: &BTreeMap<String, Entry>, pod: &Pod) -> ResizeRank {
    if let Some(deferred) = entries.get(model::uid(pod)).and_then(|entry| entry.deferred.as_ref()) {
        return deferred.rank;
    }
    let last_arrival = entries.values().filter_map(|entry| Some(entry.deferred.as_ref()?.rank.arrival.0)).max();
    ResizeRank {
        priority: model::priority(pod),
        is_guaranteed: qos_class(pod) == QosClass::Guaranteed,
        arrival: Reverse(last_arrival.map_or(0, |last| last + 1)),
    }
}

/// What the other pods take once the deferred resizes above `rank` have got the room that is free. Their workers run
/// concurrently, and may ask later.
fn demands_after_higher_ranks<'a>(
    entries: &'a BTreeMap<String, Entry>,
    pod: &Pod,
    rank: ResizeRank,
    node: &NodeView,
) -> Vec<&'a Demand> {
    let mut taken = BTreeMap::new();
    let mut higher = Vec::new();
    for (uid, entry) in entries {
        let Some((_, demand)) = &entry.room else { continue };
        taken.insert(uid.as_str(), demand);
        if let Some(deferred) = &entry.deferred
            && deferred.rank > rank
            && !entry.is_leaving()
        {
            higher.push((uid.as_str(), deferred));
        }
    }
    higher.sort_by_key(|(_, deferred)| Reverse(deferred.rank));
    for (uid, deferred) in higher {
        let of_others: Vec<&Demand> = taken.iter().filter(|(other, _)| **other != uid).map(|(_, demand)| *demand).collect();
        if node.shortages(&deferred.demand, &of_others).is_empty() {
            taken.insert(uid, &deferred.demand);
        }
    }
    taken.remove(model::uid(pod));
    taken.into_values().collect()
}

/// The other pods that have room.
fn others<'a>(entries: &'a BTreeMap<String, Entry>, pod: &Pod) -> impl Iterator<Item = &'a Entry> {
    entries.iter().filter(|(uid, entry)| *uid != model::uid(pod) && entry.room.is_some()).map(|(_, entry)| entry)
}

fn demands<'a>(entries: impl Iterator<Item = &'a Entry>) -> Vec<&'a Demand> {
    entries.filter_map(|entry| Some(&entry.room.as_ref()?.1)).collect()
}

fn set_room(entries: &mut BTreeMap<String, Entry>, pod: &Arc<Pod>, demand: Demand) {
    if let Some(entry) = entries.get_mut(model::uid(pod)) {
        entry.room = Some((Arc::clone(pod), demand));
    }
}

fn wake_waiting(entries: &BTreeMap<String, Entry>) {
    for entry in entries.values().filter(|entry| entry.deferred.is_some()) {
        entry.wake.notify_one();
    }
}
