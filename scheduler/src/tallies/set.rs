//! The tallies of all rules of one pod, and the filters that follow from them.

use super::{
    domains::DomainCache,
    rule::{Effect, Rule},
    tally::{Cell, Tally},
};
use crate::{
    cluster::Cluster,
    journal::{Journal, NodeChange},
    node::NodeIndex,
    pod::PodInfo,
    rejection::Rejection,
};

#[derive(Debug)]
pub struct Tallies(pub Vec<Tally>);

impl Tallies {
    pub fn new(rules: Vec<Rule>, subject: &PodInfo, cluster: &Cluster, cache: &mut DomainCache) -> Self {
        let tallies = rules.into_iter().map(|rule| {
            let domains = cache.get(&rule.topology_key, cluster);
            Tally::new(rule, domains, subject, cluster)
        });
        Self(tallies.collect())
    }

    /// Counts a pod that was assigned to a node (`sign` 1) or removed from it (-1). Returns whether a filter counts it.
    pub fn count(&mut self, pod: &PodInfo, node: NodeIndex, sign: i64, subject: &PodInfo, cluster: &Cluster) -> bool {
        let mut affects_filter = false;
        for tally in &mut self.0 {
            let count = tally.rule.pods.count_of(pod, cluster);
            if count > 0 {
                tally.add(node, sign * count, subject, cluster);
                affects_filter |= tally.rule.effect.is_filter();
            }
        }
        affects_filter
    }

    /// Whether the journal describes all that has changed for them since a position.
    pub(crate) fn can_follow(&self, journal: &Journal, position: u64) -> bool {
        let honors_taints = self.0.iter().any(|tally| tally.rule.inclusion.honors_taints());
        journal.can_continue_from(position) && !(honors_taints && journal.have_taints_changed_since(position))
    }

    /// Applies an entry of the cluster's journal. Returns whether a filter counts it.
    pub(crate) fn follow(&mut self, change: &NodeChange, node: NodeIndex, subject: &PodInfo, cluster: &Cluster) -> bool {
        match change {
            NodeChange::Assigned(pod) => self.count(pod, node, 1, subject, cluster),
            NodeChange::Unassigned(pod) => self.count(pod, node, -1, subject, cluster),
            NodeChange::Nominations | NodeChange::Devices | NodeChange::Taints => false,
        }
    }

    /// The node's cell in each tally.
    pub fn cells(&self, node: NodeIndex) -> Vec<Cell> {
        self.0.iter().map(|tally| tally.cell(node)).collect()
    }

    /// PodTopologySpread and InterPodAffinity, for the nodes with these cells.
    pub fn check(&self, cells: &[Cell]) -> Result<(), Rejection> {
        let mut is_first_of_group = None;
        for (tally, cell) in self.0.iter().zip(cells) {
            match (tally.rule.effect, tally.pods(*cell)) {
                (Effect::HardSpread { .. }, None) => return Err(Rejection::missing_spread_label()),
                (Effect::HardSpread { max_skew, min_domains, own }, Some(pods))
                    if pods + own - tally.fewest(min_domains) > max_skew =>
                {
                    return Err(Rejection::skew());
                }
                (Effect::Affinity { .. }, None) => return Err(Rejection::affinity()),
                (Effect::Affinity { matches_itself }, Some(0))
                    if !(matches_itself && *is_first_of_group.get_or_insert_with(|| self.has_no_affine_pods())) =>
                {
                    return Err(Rejection::affinity());
                }
                (Effect::AntiAffinity, Some(1..)) => return Err(Rejection::anti_affinity()),
                (Effect::ExistingAntiAffinity, Some(1..)) => return Err(Rejection::existing_anti_affinity()),
                _ => {}
            }
        }
        Ok(())
    }

    fn has_no_affine_pods(&self) -> bool {
        self.0.iter().filter(|tally| matches!(tally.rule.effect, Effect::Affinity { .. })).all(|tally| tally.nodes().len() == 0)
    }
}
