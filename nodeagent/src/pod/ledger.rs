//! The pods that are admitted to this node, and the resources and host ports that are reserved for them. A worker gets a
//! reservation here before it starts or resizes its pod. Eviction, preemption and shutdown kill pods through the ledger.
//!
//! Invariant: a pod keeps its reservation until its sandbox has stopped. The scheduler considers the resources free earlier, as
//! soon as the pod is gone from the API or has a final phase there. A new pod that needs them waits, and is not rejected.

use std::{cmp::Reverse, collections::BTreeMap, sync::Arc, time::Duration};

use k8s_openapi::api::core::v1::Pod;
use parking_lot::Mutex;
use tokio::sync::{Notify, watch};

pub use crate::pod::desired::KillRequest;
use crate::{
    latch::Latch,
    pod::{
        admission::{NodeView, PodRequests, Shortage},
        desired::{DesiredPod, Presence},
        model, preemption,
        qos::{QosClass, qos_class},
        tracked::PodFailure,
    },
};

pub const PREEMPTION_MESSAGE: &str = "Preempted in order to admit critical pod";

#[derive(Default)]
pub struct Ledger {
    /// The pods that have a worker and have not stopped, by uid.
    entries: Mutex<BTreeMap<String, Entry>>,
    /// Set after the first list of pods, when every pod that an earlier agent admitted has its reservation again.
    pub initial_pods_counted: Latch,
}

struct Entry {
    desired: watch::Sender<DesiredPod>,
    wake: Arc<Notify>,
    /// The pod with its allocated resources, once it is admitted.
    reservation: Option<(Arc<Pod>, PodRequests)>,
    deferred: Option<Box<DeferredResize>>,
    stopped: Latch,
}

/// A resize that waits for free resources.
struct DeferredResize {
    demand: PodRequests,
    rank: ResizeRank,
}

/// The resize with the highest rank gets free resources first. The fields are in the order of the kubelet's `sortPendingResizes`.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct ResizeRank {
    priority: i32,
    is_guaranteed: bool,
    arrival: Reverse<u64>,
}

impl Entry {
    fn is_leaving(&self) -> bool {
        let desired = self.desired.borrow();
        desired.presence == Presence::Gone || desired.kill_request.is_some() || model::has_ended(&desired.pod)
    }

    /// Asks the worker to kill the pod. If it was asked before, the first reason and the shorter grace period apply.
    fn kill(&self, kill_request: KillRequest) {
        self.desired.send_modify(|desired| match &mut desired.kill_request {
            Some(first) => first.max_grace = first.max_grace.min(kill_request.max_grace),
            None => desired.kill_request = Some(Box::new(kill_request)),
        });
    }
}

/// What must happen before a newly admitted pod can start.
pub struct Admitted {
    pub preempted: Vec<Arc<Pod>>,
    /// One latch for each departing pod that may still use the same resources. It is set when that pod has stopped.
    pub predecessors: Vec<Latch>,
}

impl Ledger {
    /// Adds the worker of a pod. The pod keeps its reservation if it had another worker before.
    pub fn register(&self, uid: &str, desired: watch::Sender<DesiredPod>, wake: Arc<Notify>) {
        let mut entries = self.entries.lock();
        let (reservation, stopped) = entries.remove(uid).map(|old| (old.reservation, old.stopped)).unwrap_or_default();
        entries.insert(uid.to_owned(), Entry { desired, wake, reservation, deferred: None, stopped });
    }

    /// Makes a reservation for a pod that was admitted before, whether it fits or not.
    pub fn admit_unchecked(&self, pod: &Arc<Pod>) {
        reserve(&mut self.entries.lock(), pod, PodRequests::new(pod));
    }

    /// Replaces the copy of an admitted pod by a newer one with the same resources, so that the old one takes no memory.
    pub fn refresh(&self, pod: &Arc<Pod>) {
        if let Some((known, _)) = self.entries.lock().get_mut(model::uid(pod)).and_then(|entry| entry.reservation.as_mut()) {
            *known = Arc::clone(pod);
        }
    }

    /// Makes a reservation for a new pod. Preempts other pods if the new pod is critical and does not fit.
    ///
    /// # Errors
    /// Why the pod cannot run here. Nothing has changed then.
    pub fn admit(&self, pod: &Arc<Pod>, node: &NodeView) -> Result<Admitted, PodFailure> {
        if let Some(refusal) = node.refusal(pod) {
            return Err(refusal);
        }
        let demand = PodRequests::new(pod);
        let mut entries = self.entries.lock();
        let mut admitted = Admitted { preempted: Vec::new(), predecessors: Vec::new() };
        let all = demands(others(&entries, pod));
        if demand.port_conflict(&all).is_some() || !node.shortages(&demand, &all).is_empty() {
            let staying: Vec<&Entry> = others(&entries, pod).filter(|other| !other.is_leaving()).collect();
            admitted.preempted = find_victims(pod, &demand, node, &staying)?;
            for victim in admitted.preempted.iter().filter_map(|victim| entries.get(model::uid(victim))) {
                victim.kill(KillRequest {
                    reason: "Preempting",
                    message: PREEMPTION_MESSAGE.to_owned(),
                    max_grace: Duration::MAX,
                    disruption: Some("Pod was preempted by Kubelet to accommodate a critical pod.".to_owned()),
                });
            }
            let leaving = others(&entries, pod).filter(|other| other.is_leaving());
            admitted.predecessors = leaving.map(|other| other.stopped.clone()).collect();
        }
        reserve(&mut entries, pod, demand);
        Ok(admitted)
    }

    /// Changes a pod's reservation to its new requests. A reservation may always shrink.
    ///
    /// # Errors
    /// What is missing. The pod's worker is woken when resources become free.
    pub fn resize(&self, pod: &Arc<Pod>, node: &NodeView) -> Result<(), Shortage> {
        let demand = PodRequests::new(pod);
        let mut entries = self.entries.lock();
        let rank = resize_rank(&entries, pod);
        let old = entries.get(model::uid(pod)).and_then(|entry| entry.reservation.as_ref()).map(|(_, old)| old);
        // It must fit now, and also after the resizes that come first. The second check costs more, and is seldom reached.
        let worst = worst_shortage(&demand, old, &demands(others(&entries, pod)), node)
            .or_else(|| worst_shortage(&demand, old, &demands_after_higher_ranks(&entries, pod, rank, node), node));
        let Some(entry) = entries.get_mut(model::uid(pod)) else { return Ok(()) };
        if let Some(shortage) = worst {
            let before = entry.deferred.replace(Box::new(DeferredResize { demand, rank }));
            // Others may have left free resources to the resize that this one replaces.
            if before.is_some_and(|before| before.demand != PodRequests::new(pod)) {
                wake_waiting(&entries);
            }
            return Err(shortage);
        }
        entry.deferred = None;
        reserve(&mut entries, pod, demand);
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

    /// Frees the reservation of a pod that has stopped completely.
    pub fn release(&self, uid: &str) {
        let mut entries = self.entries.lock();
        if let Some(entry) = entries.remove(uid) {
            entry.stopped.set();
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
        self.entries.lock().values().filter_map(|entry| Some(Arc::clone(&entry.reservation.as_ref()?.0))).collect()
    }

    /// Stops a pod and lets it fail. This starts at once; the future only waits until nothing of the pod runs.
    pub fn kill(&self, uid: &str, kill_request: KillRequest) -> impl Future<Output = ()> + use<> {
        let stopped = self.entries.lock().get(uid).map(|entry| {
            entry.kill(kill_request);
            entry.stopped.clone()
        });
        async move {
            if let Some(stopped) = stopped {
                stopped.wait().await;
            }
        }
    }
}

/// The pods that must end so that a new pod fits next to those that stay.
fn find_victims(pod: &Pod, demand: &PodRequests, node: &NodeView, staying: &[&Entry]) -> Result<Vec<Arc<Pod>>, PodFailure> {
    let taken = demands(staying.iter().copied());
    let shortages = node.shortages(demand, &taken);
    // Only a critical pod may preempt other pods.
    if let Some(shortage) = shortages.first()
        && !model::is_critical(pod)
    {
        return Err(shortage.refusal());
    }
    if let Some(conflict) = demand.port_conflict(&taken) {
        return Err(conflict);
    }
    let reservations = staying.iter().filter_map(|entry| entry.reservation.as_ref());
    preemption::victims(pod, &shortages, reservations.map(|(pod, demand)| (pod, demand)).collect())
}

/// Only a request that grows beyond `old` counts. One that exceeds the node's capacity comes first.
fn worst_shortage(demand: &PodRequests, old: Option<&PodRequests>, taken: &[&PodRequests], node: &NodeView) -> Option<Shortage> {
    let grows = |shortage: &Shortage| old.is_none_or(|old| shortage.requested > old.amount_of(&shortage.resource));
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

/// What the other pods take once the deferred resizes above `rank` have got the resources that are free. Their workers run
/// concurrently, and may ask later.
fn demands_after_higher_ranks<'a>(
    entries: &'a BTreeMap<String, Entry>,
    pod: &Pod,
    rank: ResizeRank,
    node: &NodeView,
) -> Vec<&'a PodRequests> {
    let mut taken = BTreeMap::new();
    let mut higher = Vec::new();
    for (uid, entry) in entries {
        let Some((_, demand)) = &entry.reservation else { continue };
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
        let of_others: Vec<&PodRequests> = taken.iter().filter(|(other, _)| **other != uid).map(|(_, demand)| *demand).collect();
        if node.shortages(&deferred.demand, &of_others).is_empty() {
            taken.insert(uid, &deferred.demand);
        }
    }
    taken.remove(model::uid(pod));
    taken.into_values().collect()
}

/// The other pods that have a reservation.
fn others<'a>(entries: &'a BTreeMap<String, Entry>, pod: &Pod) -> impl Iterator<Item = &'a Entry> {
    entries.iter().filter(|(uid, entry)| *uid != model::uid(pod) && entry.reservation.is_some()).map(|(_, entry)| entry)
}

fn demands<'a>(entries: impl Iterator<Item = &'a Entry>) -> Vec<&'a PodRequests> {
    entries.filter_map(|entry| Some(&entry.reservation.as_ref()?.1)).collect()
}

fn reserve(entries: &mut BTreeMap<String, Entry>, pod: &Arc<Pod>, demand: PodRequests) {
    if let Some(entry) = entries.get_mut(model::uid(pod)) {
        entry.reservation = Some((Arc::clone(pod), demand));
    }
}

fn wake_waiting(entries: &BTreeMap<String, Entry>) {
    for entry in entries.values().filter(|entry| entry.deferred.is_some()) {
        entry.wake.notify_one();
    }
}
