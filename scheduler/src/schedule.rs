//! Chooses the node for one pod: filters the nodes, then takes one with the highest score.

use std::sync::Arc;

use rand::{RngExt, SeedableRng, rngs::StdRng};

use crate::{
    cluster::Cluster,
    diagnosis::Diagnosis,
    node::NodeIndex,
    plugins::{self, Filters},
    pod::PodInfo,
};

/// The search for feasible nodes never stops before it has found this many (Kubernetes' `minFeasibleNodesToFind`).
const MIN_FEASIBLE_NODES: usize = 100;

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Decision {
    Node(Arc<str>),
    Unschedulable(Diagnosis),
}

/// Schedules pods one by one, and keeps the state that decisions share.
#[derive(Debug)]
pub struct ScheduleAlgorithm {
    /// Breaks ties between nodes with the same score.
    rng: StdRng,
    /// Where the next search for feasible nodes starts, so that in large clusters all nodes are considered in turn.
    next_start: usize,
}

impl ScheduleAlgorithm {
    /// The same seed and the same pods on the same cluster lead to the same decisions.
    pub fn new(seed: u64) -> Self {
        Self { rng: StdRng::seed_from_u64(seed), next_start: 0 }
    }

    /// Chooses the node for one pod. Before the call, [`Cluster::update_node_order`] must have run. After it, the caller must
    /// assign the pod to its node ([`Cluster::assign`]) before it schedules the next one.
    pub fn schedule(&mut self, pod: &PodInfo, cluster: &Cluster) -> Decision {
        let filters = Filters::new(pod, cluster);
        if let Some(obstacle) = filters.claim_obstacle() {
            return Decision::Unschedulable(Diagnosis::of_claims(cluster.nodes_in_order().len(), obstacle));
        }
        let nominated = cluster.nominated_node(&pod.uid).filter(|index| passes(&filters, cluster, *index));
        let feasible = match nominated {
            Some(index) => vec![index],
            None => match self.find_feasible_nodes(pod, &filters, cluster) {
                Ok(feasible) => feasible,
                Err(diagnosis) => return Decision::Unschedulable(diagnosis),
            },
        };
        let chosen = self.choose_best_node(pod, cluster, &feasible);
        match cluster.node(chosen) {
            Some((node, _)) => Decision::Node(Arc::clone(&node.name)),
            None => unreachable!("a feasible node exists"),
        }
    }

    fn find_feasible_nodes(
        &mut self,
        pod: &PodInfo,
        filters: &Filters<'_>,
        cluster: &Cluster,
    ) -> Result<Vec<NodeIndex>, Diagnosis> {
        let all = cluster.nodes_in_order();
        let mut diagnosis = Diagnosis::new(all.len());
        let named: Option<Vec<NodeIndex>> =
            pod.node_affinity.only_names().map(|names| names.into_iter().filter_map(|name| cluster.node_named(name)).collect());
        let candidates: &[NodeIndex] = named.as_deref().unwrap_or(all);
        diagnosis.add_skipped_nodes(all.len() - candidates.len());
        let enough = feasible_nodes_to_find(candidates.len());
        let mut feasible = Vec::new();
        let mut visited = 0;
        let start = if candidates.is_empty() { 0 } else { self.next_start % candidates.len() };
        for &index in candidates[start..].iter().chain(&candidates[..start]) {
            if feasible.len() == enough {
                break;
            }
            visited += 1;
            let Some((node, spec)) = cluster.node(index) else { continue };
            match filters.check(node, spec) {
                Ok(()) => feasible.push(index),
                Err(rejection) => diagnosis.add_rejection(index, rejection),
            }
        }
        if named.is_none() {
            self.next_start = start + visited;
        }
        if feasible.is_empty() { Err(diagnosis) } else { Ok(feasible) }
    }

    /// Chooses randomly between the nodes with the highest score.
    fn choose_best_node(&mut self, pod: &PodInfo, cluster: &Cluster, feasible: &[NodeIndex]) -> NodeIndex {
        if let [only] = feasible {
            return *only;
        }
        let scores = plugins::score(pod, cluster, feasible);
        let highest = scores.iter().copied().max().unwrap_or(0);
        let best: Vec<NodeIndex> =
            feasible.iter().zip(scores).filter(|(_, score)| *score == highest).map(|(index, _)| *index).collect();
        best[self.rng.random_range(0..best.len())]
    }
}

fn passes(filters: &Filters<'_>, cluster: &Cluster, index: NodeIndex) -> bool {
    cluster.node(index).is_some_and(|(node, spec)| filters.check(node, spec).is_ok())
}

/// How many feasible nodes are enough to choose from (Kubernetes' `numFeasibleNodesToFind`): all in small clusters, at least 5 %
/// in very large ones.
fn feasible_nodes_to_find(nodes: usize) -> usize {
    if nodes <= MIN_FEASIBLE_NODES {
        return nodes;
    }
    let percentage = 50_usize.saturating_sub(nodes / 125).max(5);
    (nodes * percentage / 100).max(MIN_FEASIBLE_NODES)
}
