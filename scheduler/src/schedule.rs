//! Chooses the node for one pod: one with the highest score among those that pass the filters.
//!
//! Most pods get the best of all nodes from a [`Ranking`]. For the others, the [`plugins`] look at a part of the nodes, as in
//! Kubernetes.

use std::sync::Arc;

use rand::{RngExt, SeedableRng, rngs::StdRng};

use crate::{
    cluster::Cluster,
    devices::demand::DeviceObstacle,
    diagnosis::{Diagnosis, PreemptionError},
    node::NodeIndex,
    plugins::{self, Filters},
    pod::PodInfo,
    preemption::{PreemptionPlan, VictimSearch},
    ranking::{Ranking, Rankings},
    rejection::{Plugin, RejectionCode},
    tallies::{
        Tallies,
        domains::{DomainCache, Domains},
        rule::filter_rules,
    },
};

/// The search for feasible nodes never stops before it has found this many (Kubernetes' `minFeasibleNodesToFind`).
const MIN_FEASIBLE_NODES: usize = 100;

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Decision {
    Node(Arc<str>),
    Unschedulable(Diagnosis),
}

/// Schedules pods one by one, and keeps the state that decisions share. All calls must be for the same cluster.
#[derive(Debug)]
pub struct ScheduleAlgorithm {
    /// Breaks ties between nodes with the same score.
    rng: StdRng,
    /// Where the next search for feasible nodes starts, so that in large clusters every node is considered eventually.
    next_start: usize,
    rankings: Rankings,
    domains: DomainCache,
}

impl ScheduleAlgorithm {
    /// The same seed and the same pods on the same cluster lead to the same decisions.
    pub fn new(seed: u64) -> Self {
        Self { rng: StdRng::seed_from_u64(seed), next_start: 0, rankings: Rankings::default(), domains: DomainCache::default() }
    }

    /// See [`Rankings::get`].
    pub fn ranking(&mut self, pod: &Arc<PodInfo>, cluster: &Cluster) -> Option<&mut Ranking> {
        self.rankings.get(pod, cluster, &mut self.domains, &mut self.rng)
    }

    pub(crate) fn rng(&mut self) -> &mut StdRng {
        &mut self.rng
    }

    pub fn domains(&mut self, topology_key: &Arc<str>, cluster: &Cluster) -> Arc<Domains> {
        self.domains.get(topology_key, cluster)
    }

    /// Chooses the node for one pod. The caller must assign the pod to it ([`Cluster::assign`]) before it schedules the next one.
    pub fn schedule(&mut self, pod: &Arc<PodInfo>, cluster: &mut Cluster) -> Decision {
        if let Some(ranking) = self.ranking(pod, cluster).filter(|ranking| !ranking.has_error()) {
            return decide(ranking.best_node().ok_or_else(|| ranking.diagnosis(cluster)), cluster);
        }
        if let Some(names) = pod.node_affinity.only_names() {
            let named: Vec<NodeIndex> = names.into_iter().filter_map(|name| cluster.node_named(name)).collect();
            return self.schedule_among(pod, cluster, &named);
        }
        cluster.update_node_order();
        self.schedule_among(pod, cluster, cluster.nodes_in_order())
    }

    /// As [`Self::schedule`], for a pod that may only use some nodes.
    pub fn schedule_among(&mut self, pod: &PodInfo, cluster: &Cluster, candidates: &[NodeIndex]) -> Decision {
        let filters = Filters::new(pod, cluster);
        if let Some(obstacle) = filters.volume_obstacle() {
            return Decision::Unschedulable(Diagnosis::of_volumes(cluster.node_count(), obstacle));
        }
        if let Err(obstacle) = &filters.devices {
            let plugin = Plugin::DynamicResourcesPreFilter;
            return Decision::Unschedulable(Diagnosis::of_devices(cluster.node_count(), obstacle.clone(), plugin));
        }
        // A pod that has preempted others takes its nominated node without scoring, if it fits there.
        if let Some(nominated) = cluster.nominated_node(&pod.uid)
            && (candidates.len() == cluster.node_count() || candidates.contains(&nominated))
            && cluster.node(nominated).is_some_and(|(node, spec)| filters.check(node, spec).is_ok())
        {
            return decide(Ok(nominated), cluster);
        }
        let feasible = self.find_feasible_nodes(pod, &filters, cluster, candidates);
        decide(feasible.map(|nodes| self.choose_best(pod, cluster, &nodes)), cluster)
    }

    fn find_feasible_nodes(
        &mut self,
        pod: &PodInfo,
        filters: &Filters<'_>,
        cluster: &Cluster,
        candidates: &[NodeIndex],
    ) -> Result<Vec<NodeIndex>, Diagnosis> {
        let mut diagnosis = Diagnosis::new(cluster.node_count());
        diagnosis.add_skipped_nodes(cluster.node_count() - candidates.len());
        let enough = feasible_nodes_to_find(candidates.len(), pod.profile.percentage_of_nodes_to_score);
        let mut feasible = Vec::new();
        let start = self.next_start.checked_rem(candidates.len()).unwrap_or(0);
        for &index in candidates[start..].iter().chain(&candidates[..start]) {
            if feasible.len() == enough {
                break;
            }
            self.next_start = self.next_start.wrapping_add(1);
            let Some((node, spec)) = cluster.node(index) else { continue };
            match filters.check(node, spec) {
                Ok(()) => feasible.push(index),
                Err(rejection) if rejection.code == RejectionCode::Error => {
                    let obstacle = DeviceObstacle::Error(rejection.reasons.concat());
                    return Err(Diagnosis::of_devices(cluster.node_count(), obstacle, rejection.plugin));
                }
                Err(rejection) => diagnosis.add_rejection(index, &rejection),
            }
        }
        if let Ok(Some(devices)) = &filters.devices {
            if devices.is_out_of_steps() {
                // The next attempt searches other nodes first.
                self.next_start = self.rng.random_range(0..=candidates.len());
            } else if feasible.is_empty() {
                diagnosis.claim_to_deallocate = devices.claim_to_deallocate(pod, cluster.devices()).map(Box::new);
            }
        }
        if feasible.is_empty() { Err(diagnosis) } else { Ok(feasible) }
    }

    /// Chooses randomly between the nodes with the highest score.
    fn choose_best(&mut self, pod: &PodInfo, cluster: &Cluster, feasible: &[NodeIndex]) -> NodeIndex {
        if let [only] = feasible {
            return *only;
        }
        let scores = plugins::score(pod, cluster, feasible);
        let highest = scores.iter().copied().max().unwrap_or(0);
        let best: Vec<NodeIndex> =
            feasible.iter().zip(scores).filter(|(_, score)| *score == highest).map(|(index, _)| *index).collect();
        best[self.rng.random_range(0..best.len())]
    }

    /// Finds pods to preempt for one that [`Self::schedule`] has just found unschedulable.
    pub fn preempt(
        &mut self,
        pod: &Arc<PodInfo>,
        cluster: &mut Cluster,
        diagnosis: &Diagnosis,
    ) -> Result<PreemptionPlan, PreemptionError> {
        if !pod.may_preempt {
            return Err(PreemptionError::PolicyNever);
        }
        if let Some(ranking) = self.ranking(pod, cluster) {
            return ranking.find_plan(cluster);
        }
        if waits_for_victims(pod, cluster, diagnosis) {
            return Err(PreemptionError::VictimsTerminating);
        }
        let mut tallies = Tallies::new(filter_rules(pod, cluster), pod, cluster, &mut self.domains);
        VictimSearch::among(diagnosis.preemptible.iter().copied(), cluster).find_plan(pod, &mut tallies, cluster)
    }
}

fn decide(chosen: Result<NodeIndex, Diagnosis>, cluster: &Cluster) -> Decision {
    match chosen.map(|index| cluster.node(index)) {
        Ok(Some((node, _))) => Decision::Node(Arc::clone(&node.name)),
        Ok(None) => unreachable!("a feasible node exists"),
        Err(diagnosis) => Decision::Unschedulable(diagnosis),
    }
}

/// Whether pods of lower priority are already terminating on the pod's nominated node.
fn waits_for_victims(pod: &PodInfo, cluster: &Cluster, diagnosis: &Diagnosis) -> bool {
    let nominated = cluster.nominated_node(&pod.uid).filter(|index| diagnosis.preemptible.contains(index));
    let node = nominated.and_then(|index| cluster.node(index));
    node.is_some_and(|(node, _)| node.pods.values().any(|other| other.terminating && other.priority < pod.priority))
}

/// How many feasible nodes are enough to choose from (Kubernetes' `numFeasibleNodesToFind`). Without a percentage: all in small
/// clusters, and at least 5% in very large ones.
fn feasible_nodes_to_find(nodes: usize, percentage: usize) -> usize {
    let percentage = if percentage > 0 { percentage } else { 50_usize.saturating_sub(nodes / 125).max(5) };
    (nodes * percentage / 100).max(MIN_FEASIBLE_NODES)
}
