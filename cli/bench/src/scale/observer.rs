//! Follows all pods and nodes, as a client sees them, and collects the measurements of the current phase.

use std::{
    cell::RefCell,
    collections::{BTreeMap, HashMap, HashSet, VecDeque},
    time::Duration,
};

use futures::StreamExt;
use hdrhistogram::Histogram;
use k8s_openapi::api::core::v1::Node;
use kube::{Api, Client, api::ListParams};
use tokio::time::Instant;
use trireme_controlloop::{ObjectKey, Update, object_stream::follow, retry::Retry};
use trireme_placement::pod_summary::PodSummary;
use trireme_primitives::clock::{Clock, SystemClock};

use crate::measure::load::{latencies, micros};

pub const TO_BOUND: &str = "created → bound";
pub const TO_RUNNING: &str = "created → running";

/// What has happened since the current phase began.
#[derive(Default)]
pub struct Measured {
    pub latencies: BTreeMap<&'static str, Histogram<u64>>,
    pub failed_requests: u64,
    /// How often a ready node became not ready.
    pub lost_nodes: u64,
    pub full_lists: u64,
    pub writes: Pauses,
    pub bindings: Pauses,
}

impl Measured {
    pub fn record(&mut self, name: &'static str, latency: Duration) {
        self.latencies.entry(name).or_insert_with(latencies).saturating_record(micros(latency));
    }
}

/// The longest time between two events.
#[derive(Default)]
pub struct Pauses {
    last: Option<Instant>,
    pub longest: Duration,
}

impl Pauses {
    pub fn record(&mut self) {
        let now = Instant::now();
        self.longest = self.longest.max(now - self.last.replace(now).unwrap_or(now));
    }
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Stage {
    Created,
    Bound,
    Running,
    Terminating,
}

#[derive(Default)]
pub struct Observed {
    pub measured: Measured,
    /// When each pod was created, and how far it has come, by uid.
    pods: HashMap<String, (Instant, Stage)>,
    /// The nodes of the pods that have started, by uid.
    nodes: HashMap<String, String>,
    pub running_pods: u32,
    /// How many pods have reached `Running`, including those that are gone.
    pub started_pods: u32,
    /// The pods that have started and their uids, the oldest first. Some may be gone.
    oldest_pods: VecDeque<(ObjectKey, String)>,
    pub ready_nodes: HashSet<String>,
}

impl Observed {
    /// The number of pods that are starting or terminating.
    pub fn changing_pods(&self) -> usize {
        self.pods.len() - self.running_pods as usize
    }

    /// The oldest pod that still runs and was not taken before.
    pub fn take_oldest_pod(&mut self) -> Option<ObjectKey> {
        while let Some((key, uid)) = self.oldest_pods.pop_front() {
            if self.pods.get(&uid).is_some_and(|(_, stage)| *stage == Stage::Running) {
                return Some(key);
            }
        }
        None
    }

    /// The pods of these nodes no longer count as running, whatever the API says.
    pub fn lose_nodes(&mut self, lost: &HashSet<String>) {
        for (uid, (_, stage)) in &mut self.pods {
            if *stage == Stage::Running && self.nodes.get(uid).is_some_and(|node| lost.contains(node)) {
                *stage = Stage::Terminating;
                self.running_pods -= 1;
            }
        }
    }

    fn set_pod(&mut self, pod: &PodSummary) {
        let stage = if pod.metadata.deletion_timestamp.is_some() {
            Stage::Terminating
        } else if pod.status.as_ref().is_some_and(|status| status.phase.as_deref() == Some("Running")) {
            Stage::Running
        } else if pod.spec.as_ref().is_some_and(|spec| spec.node_name.is_some()) {
            Stage::Bound
        } else {
            Stage::Created
        };
        let uid = pod.metadata.uid.clone().unwrap_or_default();
        let (created, known) = self.pods.entry(uid.clone()).or_insert_with(|| (creation_time(pod), Stage::Created));
        let earlier = std::mem::replace(known, stage.max(*known));
        let has_reached = |goal| earlier < goal && goal <= stage && stage != Stage::Terminating;
        if has_reached(Stage::Bound) {
            self.measured.record(TO_BOUND, created.elapsed());
            self.measured.bindings.record();
        }
        if has_reached(Stage::Running) {
            self.measured.record(TO_RUNNING, created.elapsed());
            self.running_pods += 1;
            self.started_pods += 1;
            self.nodes.insert(uid.clone(), pod.spec.as_ref().and_then(|spec| spec.node_name.clone()).unwrap_or_default());
            self.oldest_pods.push_back((ObjectKey::of(pod), uid));
        }
        self.running_pods -= u32::from(earlier == Stage::Running && stage == Stage::Terminating);
    }

    fn remove_pod(&mut self, uid: &str) {
        self.nodes.remove(uid);
        self.running_pods -= u32::from(self.pods.remove(uid).is_some_and(|(_, stage)| stage == Stage::Running));
    }

    fn set_node(&mut self, node: Node) {
        let conditions = node.status.and_then(|status| status.conditions).unwrap_or_default();
        let name = node.metadata.name.unwrap_or_default();
        if conditions.iter().any(|condition| condition.type_ == "Ready" && condition.status == "True") {
            self.ready_nodes.insert(name);
        } else if self.ready_nodes.remove(&name) {
            self.measured.lost_nodes += 1;
        }
    }
}

/// Now, unless the watch is late. A pod's own timestamp has whole seconds, so it only shows delays of more than one.
fn creation_time(pod: &PodSummary) -> Instant {
    let age = pod.metadata.creation_timestamp.as_ref().map(|created| SystemClock.now().duration_since(created.0));
    let delay = age.and_then(|age| Duration::try_from(age).ok()).unwrap_or_default().saturating_sub(Duration::from_secs(1));
    Instant::now().checked_sub(delay).unwrap_or_else(Instant::now)
}

/// Never returns.
pub async fn follow_cluster(client: &Client, observed: &RefCell<Observed>) {
    let pods = follow::<PodSummary>(Api::all(client.clone()), ListParams::default(), Retry::new("pods", 0));
    let nodes = follow::<Node>(Api::all(client.clone()), ListParams::default(), Retry::new("nodes", 0));
    let pods = pods.for_each(async |update| match update {
        Update::Present(pod) => observed.borrow_mut().set_pod(&pod),
        Update::Gone { uid, .. } => observed.borrow_mut().remove_pod(&uid),
        Update::Listed => {}
    });
    let nodes = nodes.for_each(async |update| {
        if let Update::Present(node) = update {
            observed.borrow_mut().set_node(node);
        }
    });
    tokio::join!(pods, nodes);
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn the_churn_skips_pods_that_a_rolling_update_has_replaced() {
        let mut observed = Observed::default();
        for name in ["replaced", "running"] {
            let pod = json!({ "metadata": { "name": name, "uid": name }, "status": { "phase": "Running" } });
            observed.set_pod(&serde_json::from_value(pod).unwrap());
        }
        observed.remove_pod("replaced");
        assert_eq!(observed.take_oldest_pod().unwrap().name, "running");
        assert!(observed.take_oldest_pod().is_none());
    }
}
