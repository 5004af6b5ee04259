//! What the scheduler would do if nodes were added or removed. The node autoscaler asks this, on a copy of the scheduler's view
//! and with the same filters. A pod takes the first node that fits, so that new machines are filled one by one.

use std::{cmp::Reverse, sync::Arc};

use k8s_openapi::api::core::v1 as core;
use rand::{SeedableRng, rngs::StdRng};
use tokio::sync::{mpsc, oneshot};

use crate::{
    cluster::Cluster,
    node::{HOSTNAME_LABEL, NodeIndex, NodeSpec},
    plugins::{Filters, check_alone},
    pod::PodInfo,
    reservation::Reservation,
    schedule::Decision,
    tallies::KeptTallies,
};

/// Asks a running scheduler for a copy of its view.
#[derive(Clone, Debug)]
pub struct Forecasts(pub(crate) mpsc::Sender<oneshot::Sender<Forecast>>);

impl Forecasts {
    /// `None` while the scheduler does not know the whole cluster.
    pub async fn get(&self) -> Option<Forecast> {
        let (reply, response) = oneshot::channel();
        self.0.send(reply).await.ok()?;
        response.await.ok()
    }
}

/// Machines of one size that could be added.
#[derive(Clone, Debug)]
pub struct Supply {
    /// How many at most, in all zones together.
    pub limit: usize,
    pub zones: Vec<ZoneSupply>,
}

#[derive(Clone, Debug)]
pub struct ZoneSupply {
    /// What the node of a new machine would look like.
    pub node: NodeSpec,
    /// How many the zone has already. The zone with the fewest gets the next one.
    pub machines: usize,
}

/// A machine that pending pods need, by positions in the list of supplies.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Needed {
    pub supply: usize,
    pub zone: usize,
}

#[derive(Debug)]
pub struct Forecast {
    cluster: Cluster,
    pending: Vec<Arc<PodInfo>>,
    /// The pods that DaemonSets would start on a new node.
    daemons: Vec<PodInfo>,
    tallies: KeptTallies,
    rng: StdRng,
}

impl Forecast {
    pub fn new(cluster: Cluster, mut pending: Vec<Arc<PodInfo>>) -> Self {
        // No new machine helps a pod that names its node, and one that has preempted others has a nominated node.
        pending.retain(|pod| pod.node_affinity.only_names().is_none() && cluster.nominated_node(&pod.uid).is_none());
        // Large pods first, which leaves the least room unused. The pods of one controller follow each other.
        pending.sort_by_cached_key(|pod| {
            let size = (pod.requests.cpu_milli, pod.requests.memory_bytes);
            (Reverse(pod.priority), Reverse(size), pod.controller.clone(), Arc::clone(&pod.uid))
        });
        Self { cluster, pending, daemons: Vec::new(), tallies: KeptTallies::default(), rng: StdRng::seed_from_u64(0) }
    }

    /// Each needs a name, a uid and its DaemonSet as the controller.
    pub fn set_daemons(&mut self, pods: &[core::Pod]) {
        let profile = Arc::default();
        self.daemons = pods.iter().filter_map(|pod| PodInfo::new(pod, &profile)).collect();
    }

    /// Assumes that a machine has joined and runs its daemons. A node with this name keeps its pods.
    pub fn expect_node(&mut self, name: &str, template: &NodeSpec) -> NodeIndex {
        let mut spec = template.clone();
        spec.labels.insert(HOSTNAME_LABEL.to_owned(), name.to_owned());
        self.cluster.set_node(name, Arc::new(spec));
        let index = self.cluster.node_named(name).expect("the node was just added");
        for daemon in &self.daemons {
            let would_start = self.cluster.node(index).is_some_and(|(node, spec)| {
                let is_there = node.pods.values().any(|pod| pod.controller == daemon.controller);
                !is_there && check_alone(daemon, node, spec, &self.cluster).is_ok()
            });
            if would_start {
                let pod = PodInfo { uid: format!("{}/{name}", daemon.uid).into(), ..daemon.clone() };
                self.cluster.assign(&Arc::new(pod), name);
            }
        }
        index
    }

    /// Places the pending pods, and returns the machines that this takes. Earlier supplies are used first.
    pub fn grow(&mut self, mut supplies: Vec<Supply>) -> Vec<Needed> {
        let mut needed = Vec::new();
        let mut open = Vec::new();
        let mut previous: Option<Arc<PodInfo>> = None;
        let mut has_failed = false;
        for pod in std::mem::take(&mut self.pending) {
            let similar = previous.replace(Arc::clone(&pod)).filter(|previous| previous.needs() == pod.needs());
            match similar {
                None => open = self.all_nodes(),
                Some(previous) if has_failed && is_twin(&previous, &pod) => continue,
                Some(_) => {}
            }
            has_failed = false;
            if self.place(&pod, &mut open).is_some() {
                continue;
            }
            match self.add_machine_for(&pod, &mut supplies, needed.len()) {
                Some((machine, index)) => {
                    needed.push(machine);
                    open.push(index);
                }
                None => has_failed = true,
            }
        }
        needed
    }

    /// Removes a node if the pods with these uids fit elsewhere and their budgets allow an eviction. Otherwise nothing changes.
    pub fn vacate(&mut self, name: &str, uids: &[&str]) -> bool {
        let spec = self.cluster.node_named(name).and_then(|index| self.cluster.node(index)?.0.spec.clone());
        let Some(spec) = spec else { return false };
        let pods: Vec<Arc<PodInfo>> = uids.iter().filter_map(|uid| self.cluster.assigned_pod(uid).cloned()).collect();
        // Pods that are being bound to it, or that an earlier call has placed here.
        let has_guests =
            self.pods_on(name).iter().any(|pod| pod.node_name.is_none() && !self.daemons_include(pod) && !pod.terminating);
        if has_guests || pods.iter().any(|pod| self.cluster.budgets.trial()(pod)) {
            return false;
        }
        self.cluster.remove_node(name);
        let mut moved = Vec::new();
        for pod in &pods {
            self.cluster.remove_pod(&pod.uid);
            let replacement = Arc::new(PodInfo { node_name: None, ..PodInfo::clone(pod) });
            let mut open = self.all_nodes();
            let Some(reservation) = self.place(&replacement, &mut open) else { break };
            moved.push(reservation);
        }
        if moved.len() == pods.len() {
            return true;
        }
        for reservation in moved {
            reservation.cancel(&mut self.cluster);
        }
        self.cluster.set_node(name, spec);
        for pod in &pods {
            self.cluster.assign(pod, name);
        }
        false
    }

    /// Places the pod if it fits anywhere, and returns whether it does.
    pub fn add_pod(&mut self, pod: &Arc<PodInfo>) -> bool {
        let mut open = self.all_nodes();
        self.place(pod, &mut open).is_some()
    }

    pub fn would_fit(&mut self, pod: &Arc<PodInfo>) -> bool {
        let mut open = self.all_nodes();
        first_fit(pod, &self.cluster, &mut self.tallies, &mut open).is_some()
    }

    fn daemons_include(&self, pod: &PodInfo) -> bool {
        self.daemons.iter().any(|daemon| daemon.controller == pod.controller)
    }

    fn all_nodes(&self) -> Vec<NodeIndex> {
        self.cluster.nodes().map(|(index, ..)| index).collect()
    }

    fn pods_on(&self, name: &str) -> Vec<Arc<PodInfo>> {
        let node = self.cluster.node_named(name).and_then(|index| self.cluster.node(index));
        node.into_iter().flat_map(|(node, _)| node.pods.values().cloned()).collect()
    }

    /// Tries the nodes of `open` from the last one. Takes out those that no pod with the same needs will fit.
    fn place(&mut self, pod: &Arc<PodInfo>, open: &mut Vec<NodeIndex>) -> Option<Reservation> {
        let node = first_fit(pod, &self.cluster, &mut self.tallies, open)?;
        Reservation::assume(pod, Decision::Node(node), &mut self.cluster, &mut self.rng).ok()
    }

    fn add_machine_for(&mut self, pod: &Arc<PodInfo>, supplies: &mut [Supply], number: usize) -> Option<(Needed, NodeIndex)> {
        // No real node has a space in its name.
        let name = format!("new {number}");
        for (position, supply) in supplies.iter_mut().enumerate().filter(|(_, supply)| supply.limit > 0) {
            let mut zones: Vec<usize> = (0..supply.zones.len()).collect();
            zones.sort_by_key(|zone| supply.zones[*zone].machines);
            for zone in zones {
                let index = self.expect_node(&name, &supply.zones[zone].node);
                if self.place(pod, &mut vec![index]).is_some() {
                    supply.limit -= 1;
                    supply.zones[zone].machines += 1;
                    return Some((Needed { supply: position, zone }, index));
                }
                for daemon in self.pods_on(&name) {
                    self.cluster.remove_pod(&daemon.uid);
                }
                self.cluster.remove_node(&name);
            }
        }
        None
    }
}

/// Whether two pods with the same needs also have the same rules for other pods, volumes and devices.
fn is_twin(one: &PodInfo, other: &PodInfo) -> bool {
    one.class == other.class
        && one.spread == other.spread
        && one.affinity == other.affinity
        && one.devices == other.devices
        && !one.has_volumes()
        && !other.has_volumes()
}

fn first_fit(pod: &Arc<PodInfo>, cluster: &Cluster, tallies: &mut KeptTallies, open: &mut Vec<NodeIndex>) -> Option<Arc<str>> {
    if open.is_empty() {
        return None;
    }
    let filters = Filters::without_tallied(pod, cluster);
    if filters.volume_obstacle().is_some() || filters.devices.is_err() {
        return None;
    }
    let tallies = tallies.for_pod(pod, cluster);
    for position in (0..open.len()).rev() {
        let index = open[position];
        let with_room = cluster.node(index).filter(|(node, spec)| check_alone(pod, node, spec, cluster).is_ok());
        let Some((node, spec)) = with_room else {
            open.swap_remove(position);
            continue;
        };
        if tallies.check(&tallies.cells(index)).is_ok() && filters.check(node, spec).is_ok() {
            return Some(Arc::clone(&node.name));
        }
    }
    None
}
