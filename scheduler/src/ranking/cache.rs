//! The rankings of the latest shapes.

use std::sync::Arc;

use rand::rngs::StdRng;

use super::nodes::Ranking;
use crate::{
    cluster::Cluster,
    plugins::DeviceFilter,
    pod::PodInfo,
    tallies::{domains::DomainCache, rule::rules},
};

const MAX_RANKINGS: usize = 32;
/// Each bucket has a cell for each rule.
const MAX_RULES: usize = 32;
/// A ranking whose rules count pods on at most this many nodes is given to a similar shape. So thousands of small Deployments
/// share one, and each large one keeps its own.
const MAX_NODES_TO_RECOUNT: usize = 64;

#[derive(Debug, Default)]
pub struct Rankings {
    /// The most recently used comes last.
    rankings: Vec<Ranking>,
}

impl Rankings {
    /// The current ranking for the pod's shape. `None` for a pod that has a shape of its own, or can only use a few nodes.
    pub fn get(
        &mut self,
        pod: &Arc<PodInfo>,
        cluster: &Cluster,
        domains: &mut DomainCache,
        rng: &mut StdRng,
    ) -> Option<&mut Ranking> {
        let names_nodes = pod.node_name.is_some() || pod.node_affinity.only_names().is_some();
        if names_nodes || pod.has_volumes() || cluster.nominated_node(&pod.uid).is_some() {
            return None;
        }
        let devices = DeviceFilter::new(pod, cluster.devices()).ok()?;
        if devices.as_ref().is_some_and(|devices| !devices.demand().allocated.is_empty()) {
            return None;
        }
        let rules = Some(rules(pod, cluster)).filter(|rules| rules.len() <= MAX_RULES)?;
        self.rankings.retain(|ranking| ranking.can_catch_up(cluster));
        let similar =
            || self.rankings.iter().enumerate().rev().filter(|(_, ranking)| ranking.can_serve(pod, &rules, devices.as_ref()));
        let found = similar()
            .find(|(_, ranking)| ranking.counts_the_pods_of(&rules))
            .or_else(|| similar().find(|(_, ranking)| ranking.counted_nodes() <= MAX_NODES_TO_RECOUNT));
        let ranking = match found.map(|(at, _)| at) {
            Some(at) => {
                let mut ranking = self.rankings.remove(at);
                ranking.update(pod, rules, devices, cluster, rng);
                ranking
            }
            None if devices.as_ref().is_some_and(|devices| !devices.is_local(cluster.devices())) => return None,
            None => Ranking::new(pod, rules, devices, cluster, domains, rng),
        };
        if self.rankings.len() == MAX_RANKINGS {
            self.rankings.remove(0);
        }
        self.rankings.push(ranking);
        self.rankings.last_mut()
    }
}
