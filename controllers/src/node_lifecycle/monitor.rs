//! Monitors heartbeats. A node that misses them too long becomes Unknown, its pods become not ready, and the node is evicted at
//! the rate of its zone.

use std::{
    collections::{BTreeMap, HashMap, HashSet},
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    time::Duration,
};

use futures::StreamExt;
use jiff::Timestamp;
use k8s_openapi::api::{
    coordination::v1::Lease,
    core::v1::{Node, NodeCondition},
};
use kube::{
    Api, Client,
    api::{Patch, PatchParams, PostParams},
};
use parking_lot::Mutex;
use serde_json::json;
use tokio::{sync::watch, time::Instant};
use tracing::{debug, info, warn};
use trireme_controlloop::{
    ControllerError, EventKind, Informer, Next, ObjectKey, Recorder, WorkQueue,
    error::{Doing, is_conflict, is_not_found},
    meta::{name, uid},
};
use trireme_placement::{nodes::is_ready, pod_summary::PodSummary, zones::NODE_LEASE_NAMESPACE};
use trireme_primitives::clock::Clock;

use super::{
    health::{Heartbeat, condition, grace_period, is_unknown, unknown_conditions},
    overload::{Overload, is_late},
    pod_index::PodIndex,
    taints::{Eviction, desired, is_evicting},
    zones::{ClusterHealth, NodeCounts, ZoneKey, Zones, zone_of},
};
use crate::common::{disruption::not_ready, pause, pod_status, zones::held_pods::HeldPods};

/// How often to check which nodes their zone's rate allows to evict.
const EVICTION_INTERVAL: Duration = Duration::from_millis(100);
const CONCURRENT_REQUESTS: usize = 16;

pub struct Monitor {
    pub client: Client,
    pub nodes: Arc<Informer<Node>>,
    pub leases: Arc<Informer<Lease>>,
    pub index: Arc<PodIndex>,
    pub held: HeldPods,
    /// Nodes whose taints have to be checked.
    pub queue: Arc<WorkQueue<ObjectKey>>,
    pub recorder: Recorder,
    pub clock: Arc<dyn Clock>,
    pub grace: Duration,
    pub startup_grace: Duration,
    pub has_zone_failover: bool,
    pub state: Mutex<MonitorState>,
    /// A node has become Unknown, or no longer is. The state of its zone must not wait for the next period.
    pub must_check: AtomicBool,
}

/// What the monitor remembers between checks.
pub struct MonitorState {
    heartbeats: HashMap<String, Heartbeat>,
    overload: Overload,
    zones: Zones,
    /// Nodes that may get the taint that evicts their pods.
    evictable: HashSet<String>,
    /// No node of several zones has been heard for a while. It is more likely that the masters are cut off than that all pods are
    /// gone.
    is_every_zone_silent: bool,
}

impl MonitorState {
    pub fn new(zones: Zones) -> Self {
        MonitorState {
            heartbeats: HashMap::new(),
            overload: Overload::default(),
            zones,
            evictable: HashSet::new(),
            is_every_zone_silent: false,
        }
    }
}

impl Monitor {
    /// Five seconds, or less if the grace period is short.
    fn period(&self) -> Duration {
        (self.grace / 8).clamp(EVICTION_INTERVAL, Duration::from_secs(5))
    }

    /// Runs until it is dropped.
    pub async fn run(&self) {
        // A lost zone has many more pods than nodes. Their writes must not delay the next check of the heartbeats.
        let (sender, receiver) = watch::channel(HashSet::new());
        tokio::join!(self.monitor_nodes(sender), self.mark_pods(receiver));
    }

    async fn monitor_nodes(&self, unreachable: watch::Sender<HashSet<String>>) {
        let mut next_check = Instant::now();
        let mut earliest_check = next_check;
        let mut last_check = Instant::now();
        loop {
            let now = Instant::now();
            self.extend_heartbeats(now.saturating_duration_since(last_check));
            last_check = now;
            if now >= next_check || now >= earliest_check && self.must_check.load(Ordering::Relaxed) {
                self.must_check.store(false, Ordering::Relaxed);
                unreachable.send_replace(self.check_heartbeats(now).await);
                next_check = now + self.period();
                earliest_check = now + pause::after_nodes(self.nodes.count(), Duration::ZERO);
            }
            for node in self.next_evictions() {
                info!(node, "evicting the pods of a node that is not ready");
                self.queue.add(ObjectKey::new("", node));
            }
            tokio::time::sleep(EVICTION_INTERVAL).await;
        }
    }

    /// Extends the heartbeats by `gap` if this process itself did not run for so long: it could not see any heartbeat meanwhile.
    fn extend_heartbeats(&self, gap: Duration) {
        if gap > self.period() * 2 {
            warn!(?gap, "the node monitor did not run for a while; extending the grace period of all nodes");
            for heartbeat in self.state.lock().heartbeats.values_mut() {
                heartbeat.seen += gap;
            }
        }
    }

    fn next_evictions(&self) -> Vec<String> {
        let mut state = self.state.lock();
        let next = state.zones.next_evictions(Instant::now());
        state.evictable.extend(next.iter().cloned());
        next
    }

    /// Returns the names of the nodes whose grace period has ended. Probes can make a node Unknown earlier, but its pods stay
    /// ready for as long as they would in Kubernetes: operators start the failover of a database when its pod is not ready.
    async fn check_heartbeats(&self, now: Instant) -> HashSet<String> {
        let nodes = self.nodes.list();
        let unresponsive = self.update_heartbeats(&nodes, now);
        let unreachable = Mutex::new(HashSet::new());
        futures::stream::iter(nodes.iter().filter(|node| unresponsive.contains(name(&node.metadata))))
            .for_each_concurrent(CONCURRENT_REQUESTS, |node| async {
                let node_name = name(&node.metadata);
                if is_unknown(node) || self.confirm_silence(node_name).await {
                    unreachable.lock().insert(node_name.to_owned());
                    if mark_unknown(&self.client, &self.recorder, node, self.clock.now()).await {
                        info!(node = node_name, "node stopped posting its status");
                    }
                }
            })
            .await;
        if self.has_zone_failover && self.state.lock().is_every_zone_silent {
            // Otherwise every Service would lose all its endpoints (kubernetes#77864).
            return HashSet::new();
        }
        unreachable.into_inner()
    }

    /// Reads the node's Lease from the store, because the informer of a busy leader may be far behind.
    async fn confirm_silence(&self, node: &str) -> bool {
        let stored = Api::<Lease>::namespaced(self.client.clone(), NODE_LEASE_NAMESPACE).get_opt(node).await;
        let Ok(lease) = stored.inspect_err(|error| warn!(node, %error, "failed to read the node's Lease; retrying")) else {
            return false;
        };
        match self.state.lock().heartbeats.get_mut(node) {
            Some(heartbeat) if !heartbeat.has_renewal_of(lease.as_ref()) => {
                heartbeat.seen = Instant::now();
                false
            }
            _ => true,
        }
    }

    /// Marks the pods of unreachable nodes as not ready. Skips the nodes that come back meanwhile.
    async fn mark_pods(&self, mut unreachable: watch::Receiver<HashSet<String>>) {
        while unreachable.changed().await.is_ok() {
            let nodes = unreachable.borrow_and_update().clone();
            for node in &nodes {
                let pods = if unreachable.borrow().contains(node) { self.index.pods(node) } else { Vec::new() };
                let ready: Vec<&PodSummary> = pods
                    .iter()
                    .map(|pod| &**pod)
                    .filter(|pod| pod_status::is_ready(pod) && !self.held.is_kept_ready(uid(&pod.metadata)))
                    .collect();
                futures::stream::iter(ready)
                    .for_each_concurrent(CONCURRENT_REQUESTS, |pod| {
                        mark_not_ready(&self.client, &self.recorder, pod, self.clock.now())
                    })
                    .await;
            }
        }
    }

    /// Returns for how long each of the nodes has been silent.
    fn observe_heartbeats(&self, state: &mut MonitorState, nodes: &[Arc<Node>], now: Instant) -> Vec<Duration> {
        let mut silences = Vec::with_capacity(nodes.len());
        for node in nodes {
            let node_name = name(&node.metadata);
            let lease = self.leases.get(&ObjectKey::new(NODE_LEASE_NAMESPACE, node_name));
            let current = Heartbeat::observe(node, lease.as_deref(), now);
            let heartbeat = state.heartbeats.entry(node_name.to_owned()).or_insert_with(|| current.clone());
            // A node that returns from an outage says nothing about the load.
            let pause =
                heartbeat.update(current).filter(|pause| !is_unknown(node) && *pause <= state.overload.extend(self.grace));
            if pause.is_some_and(|pause| is_late(pause, lease.as_deref(), self.grace)) {
                state.overload.on_late_heartbeat(node_name, now);
            }
            silences.push(now.saturating_duration_since(heartbeat.seen));
        }
        state.overload.update(self.grace, now);
        silences
    }

    /// Updates heartbeats and zones; returns the nodes that have missed their heartbeats for too long.
    fn update_heartbeats(&self, nodes: &[Arc<Node>], now: Instant) -> HashSet<String> {
        let mut state = self.state.lock();
        let present: HashSet<&str> = nodes.iter().map(|node| name(&node.metadata)).collect();
        state.heartbeats.retain(|node, _| present.contains(node.as_str()));
        state.evictable.retain(|node| present.contains(node.as_str()));
        let mut unresponsive = HashSet::new();
        let mut counts: BTreeMap<ZoneKey, NodeCounts> = BTreeMap::new();
        let silences = self.observe_heartbeats(&mut state, nodes, now);
        // Heartbeats are not in step, so the other nodes have some time left when the first one's grace period ends.
        let are_all_silent = silences.iter().all(|silence| *silence > self.grace / 2);
        for (node, silence) in nodes.iter().zip(silences) {
            let grace = grace_period(node, self.grace, self.startup_grace);
            // An overload does not delay the eviction of a node whose loss is known, such as from the probes of other nodes.
            let is_unresponsive = silence > if is_unknown(node) { grace } else { state.overload.extend(grace) };
            if is_unresponsive {
                unresponsive.insert(name(&node.metadata).to_owned());
            }
            let zone = counts.entry(zone_of(node)).or_default();
            if is_ready(node) && !is_unresponsive {
                zone.ready += 1;
            } else {
                zone.not_ready += 1;
            }
        }
        state.is_every_zone_silent = are_all_silent && counts.len() > 1;
        let health = state.zones.update(&counts, now);
        match health {
            ClusterHealth::NoneReady => {
                state.evictable.clear();
                for node in nodes.iter().filter(|node| is_evicting(node)) {
                    self.queue.add(ObjectKey::of(&**node));
                }
            }
            ClusterHealth::Recovered => {
                for heartbeat in state.heartbeats.values_mut() {
                    heartbeat.seen = now;
                }
            }
            ClusterHealth::SomeReady => {
                // A node that stopped just now is queued when its condition shows it.
                for node in nodes.iter().filter(|node| !is_evicting(node) && reports_not_ready(node)) {
                    let node_name = name(&node.metadata);
                    if (!is_unknown(node) || unresponsive.contains(node_name)) && !state.evictable.contains(node_name) {
                        state.zones.enqueue(&zone_of(node), node_name);
                    }
                }
            }
        }
        unresponsive
    }

    /// Sets the taints of a node that follow from its conditions.
    pub async fn taint(&self, key: &ObjectKey) -> Result<Next, ControllerError> {
        let Some(node) = self.nodes.get(key) else {
            self.state.lock().zones.dequeue(&key.name);
            return Ok(Next::Done);
        };
        let Some(taints) = desired(&node, self.eviction(&node), self.clock.now()) else { return Ok(Next::Done) };
        let patch = json!({
            "metadata": {"uid": uid(&node.metadata), "resourceVersion": node.metadata.resource_version},
            "spec": {"taints": (!taints.is_empty()).then_some(taints)},
        });
        let api: Api<Node> = Api::all(self.client.clone());
        match api.patch(&key.name, &PatchParams::default(), &Patch::Merge(patch)).await {
            Err(failure) if is_not_found(&failure) => Ok(Next::Done),
            outcome => outcome.map(|_| Next::Done).doing(|| format!("tainting node {key}")),
        }
    }

    fn eviction(&self, node: &Node) -> Eviction {
        let mut state = self.state.lock();
        let node_name = name(&node.metadata);
        if is_ready(node) {
            // It recovered before its eviction, or after it.
            state.evictable.remove(node_name);
            state.zones.dequeue(node_name);
        }
        if state.zones.none_is_ready() {
            Eviction::Forbidden
        } else if state.evictable.contains(node_name) {
            Eviction::Permitted
        } else {
            Eviction::Waiting
        }
    }
}

/// This removes the pod from Endpoints. The node agent reports the true state when it is back.
pub async fn mark_not_ready(client: &Client, recorder: &Recorder, pod: &PodSummary, now: Timestamp) {
    let key = ObjectKey::of(pod);
    match pod.patch_status(client, json!({ "conditions": [not_ready(now)] })).await {
        Ok(()) => recorder.event(pod, EventKind::Warning, "NodeNotReady", "Node is not ready"),
        Err(failure) if is_conflict(&failure) || is_not_found(&failure) => debug!(pod = %key, "the pod was changed or deleted"),
        Err(failure) => warn!(pod = %key, error = %failure, "failed to mark the pod as not ready; retrying"),
    }
}

/// Sets the conditions of a node to Unknown, unless it has changed meanwhile. Returns whether that was written.
pub async fn mark_unknown(client: &Client, recorder: &Recorder, node: &Node, now: Timestamp) -> bool {
    let Some(conditions) = unknown_conditions(node, now) else { return false };
    let node_name = name(&node.metadata);
    let api: Api<Node> = Api::all(client.clone());
    let written = api.replace_status(node_name, &PostParams::default(), &with_conditions(node, conditions)).await;
    match &written {
        Ok(_) if is_ready(node) => {
            recorder.event(node, EventKind::Normal, "NodeNotReady", format!("Node {node_name} status is now: NodeNotReady"));
        }
        Ok(_) => {}
        Err(failure) if is_conflict(failure) || is_not_found(failure) => {
            debug!(node = node_name, "the node was changed or deleted")
        }
        Err(failure) => warn!(node = node_name, error = %failure, "failed to write the node's status; retrying"),
    }
    written.is_ok()
}

/// Whether the node has a Ready condition that is not True.
fn reports_not_ready(node: &Node) -> bool {
    condition(node, "Ready").is_some_and(|ready| ready.status != "True")
}

fn with_conditions(node: &Node, conditions: Vec<NodeCondition>) -> Node {
    let mut node = node.clone();
    node.status.get_or_insert_default().conditions = Some(conditions);
    node
}
