//! DefaultPreemption: finds a node where a pod fits once pods of lower priority are deleted.

use std::{
    borrow::Cow,
    cmp::Reverse,
    collections::{BTreeMap, HashMap, VecDeque},
    sync::Arc,
};

use jiff::Timestamp;

use crate::{
    cluster::Cluster,
    diagnosis::{PreemptionError, ReasonCounts},
    node::NodeIndex,
    plugins::{self, DeviceFilter, VolumeFilter},
    pod::PodInfo,
    rejection::{Rejection, RejectionCode},
    tallies::Tallies,
};

const NOT_HELPFUL: &str = "Preemption is not helpful for scheduling";
const NO_VICTIMS: &str = "No preemption victims found for incoming pod";

/// A node, and the pods to delete there.
#[derive(Clone, Debug)]
pub struct PreemptionPlan {
    pub node: Arc<str>,
    /// Never empty.
    pub victims: Vec<Arc<PodInfo>>,
}

type Reasons = Vec<Cow<'static, str>>;

/// Compares plans as Kubernetes does. Less is better, in the order of the fields.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Cost {
    budget_violations: usize,
    highest_priority: i32,
    priority_sum: i64,
    victims: usize,
    /// When the first of the most important victims started.
    started: Reverse<Timestamp>,
    node: NodeIndex,
}

impl Cost {
    fn new(victims: &[Arc<PodInfo>], node: NodeIndex, cluster: &Cluster) -> Self {
        let mut exceeds_budget = cluster.budgets.trial();
        let highest_priority = victims.iter().map(|victim| victim.priority).max().unwrap_or(i32::MIN);
        let of_highest = victims.iter().filter(|victim| victim.priority == highest_priority);
        Self {
            budget_violations: victims.iter().filter(|victim| exceeds_budget(victim)).count(),
            highest_priority,
            // The offset makes every term positive, so that each additional pod increases the sum even if its priority is
            // negative.
            priority_sum: victims.iter().map(|victim| i64::from(victim.priority) + i64::from(i32::MAX) + 1).sum(),
            victims: victims.len(),
            started: Reverse(of_highest.map(|victim| victim.started).min().unwrap_or(Timestamp::MAX)),
            node,
        }
    }
}

/// The search for victims. It keeps its results, so that the next pod of the same shape only examines the nodes that have
/// changed.
#[derive(Debug)]
pub struct VictimSearch {
    unexamined: VecDeque<NodeIndex>,
    examined: HashMap<NodeIndex, Result<Cost, Reasons>>,
    candidates: BTreeMap<Cost, Vec<Arc<PodInfo>>>,
    /// Why the other nodes are no candidates.
    reasons: ReasonCounts,
    budgets_version: u64,
}

impl VictimSearch {
    /// Preemption does not help on the cluster's other nodes.
    pub fn among(nodes: impl Iterator<Item = NodeIndex>, cluster: &Cluster) -> Self {
        let unexamined: VecDeque<NodeIndex> = nodes.collect();
        let mut reasons = ReasonCounts::default();
        reasons.add(NOT_HELPFUL, cluster.node_count() - unexamined.len());
        Self {
            unexamined,
            examined: HashMap::new(),
            candidates: BTreeMap::new(),
            reasons,
            budgets_version: cluster.budgets.version,
        }
    }

    /// Must be called for a node whose pods have changed.
    pub fn forget(&mut self, node: NodeIndex) {
        match self.examined.remove(&node) {
            None => return,
            Some(Ok(cost)) => _ = self.candidates.remove(&cost),
            Some(Err(reasons)) => {
                for reason in &reasons {
                    self.reasons.remove(reason);
                }
            }
        }
        self.unexamined.push_front(node);
    }

    /// Finds the cheapest plan for a pod that fits no node. The search changes the cluster and the tallies, and restores them.
    pub fn find_plan(
        &mut self,
        pod: &PodInfo,
        tallies: &mut Tallies,
        cluster: &mut Cluster,
    ) -> Result<PreemptionPlan, PreemptionError> {
        if self.budgets_version != cluster.budgets.version {
            self.budgets_version = cluster.budgets.version;
            let outdated: Vec<NodeIndex> = self.candidates.keys().map(|cost| cost.node).collect();
            for node in outdated {
                self.forget(node);
            }
        }
        let enough = pod.profile.preemption.map_or(0, |limit| limit.absolute.max(cluster.node_count() * limit.percentage / 100));
        let devices = DeviceFilter::new(pod, cluster.devices()).ok().flatten();
        // The search goes on while all candidates violate a disruption budget.
        while self.candidates.len() < enough || self.candidates.keys().next().is_none_or(|cost| cost.budget_violations > 0) {
            let Some(node) = self.unexamined.pop_front() else { break };
            let trial = Trial { pod, node, tallies: &mut *tallies, cluster: &mut *cluster };
            match trial.find_victims(devices.as_ref()) {
                Ok(victims) => {
                    let cost = Cost::new(&victims, node, cluster);
                    self.candidates.insert(cost, victims);
                    self.examined.insert(node, Ok(cost));
                }
                Err(reasons) => {
                    for reason in &reasons {
                        self.reasons.add(reason.clone(), 1);
                    }
                    self.examined.insert(node, Err(reasons));
                }
            }
        }
        let plan = self.candidates.first_key_value().and_then(|(cost, victims)| {
            Some(PreemptionPlan { node: Arc::clone(&cluster.node(cost.node)?.0.name), victims: victims.clone() })
        });
        plan.ok_or_else(|| PreemptionError::NoCandidateNode { summary: self.reasons.message(cluster.node_count()) })
    }
}

/// Tries how a pod fits a node without some of the node's pods.
struct Trial<'a> {
    pod: &'a PodInfo,
    node: NodeIndex,
    tallies: &'a mut Tallies,
    cluster: &'a mut Cluster,
}

impl Trial<'_> {
    /// The fewest pods to delete so that the pod fits, or the reasons why it cannot fit.
    ///
    /// The trial removes all pods of lower priority from the node, and then puts them back one by one. A pod is a victim if the
    /// new pod stops fitting when that pod returns. At the end, the cluster and the tallies are as they were before.
    fn find_victims(mut self, devices: Option<&DeviceFilter>) -> Result<Vec<Arc<PodInfo>>, Reasons> {
        let first = self.check();
        // If the other filters pass, the devices have rejected the node.
        if first.as_ref().is_err_and(|rejection| rejection.code != RejectionCode::Unschedulable)
            || first.is_ok() && devices.is_some()
        {
            return Err(vec![NOT_HELPFUL.into()]);
        }
        let lower = self.possible_victims();
        if lower.is_empty() {
            return Err(vec![NO_VICTIMS.into()]);
        }
        // Victims keep their devices, so one check is enough.
        if let Some(devices) = devices
            && let Some((node, spec)) = self.cluster.node(self.node)
        {
            devices.check(&node.name, spec, self.cluster.devices()).map_err(|rejection| rejection.reasons)?;
        }
        for other in &lower {
            self.remove(other);
        }
        let result = self.check();
        let mut victims = Vec::new();
        for other in lower {
            self.put_back(&other);
            if result.is_ok() && self.check().is_err() {
                self.remove(&other);
                victims.push(other);
            }
        }
        for victim in &victims {
            self.put_back(victim);
        }
        match result {
            Ok(()) if victims.is_empty() => Err(vec![NO_VICTIMS.into()]),
            Ok(()) => Ok(victims),
            Err(rejection) => Err(rejection.reasons),
        }
    }

    /// The pods of lower priority, in the order in which they are spared: those that a budget protects, then by priority and age.
    fn possible_victims(&self) -> Vec<Arc<PodInfo>> {
        let priority = self.pod.priority;
        if !self.cluster.has_pods_below(priority) {
            return Vec::new();
        }
        let Some((node, _)) = self.cluster.node(self.node) else { return Vec::new() };
        let mut lower: Vec<Arc<PodInfo>> = node.pods.values().filter(|other| other.priority < priority).cloned().collect();
        lower.sort_by(|left, right| {
            (Reverse(left.priority), left.started, &left.uid).cmp(&(Reverse(right.priority), right.started, &right.uid))
        });
        let mut exceeds_budget = self.cluster.budgets.trial();
        let (protected, others): (Vec<_>, Vec<_>) = lower.into_iter().partition(|other| exceeds_budget(other));
        [protected, others].concat()
    }

    fn remove(&mut self, other: &PodInfo) {
        let removed = self.cluster.unassign(&other.uid);
        assert!(removed.is_some(), "the pods of a node are assigned to it");
        self.tallies.count(other, self.node, -1, self.pod, self.cluster);
    }

    fn put_back(&mut self, other: &Arc<PodInfo>) {
        self.cluster.assign_at(other, self.node);
        self.tallies.count(other, self.node, 1, self.pod, self.cluster);
    }

    fn check(&self) -> Result<(), Rejection> {
        let Some((node, spec)) = self.cluster.node(self.node) else { unreachable!("a node exists while it is examined") };
        plugins::check_alone(self.pod, node, spec, self.cluster)?;
        VolumeFilter::new(self.pod, &self.cluster.storage).check(node, spec)?;
        self.tallies.check(&self.tallies.cells(self.node))
    }
}
