//! The filters of spreading and inter-pod affinity for a series of pods. Those with the same rules share their counts.

use std::sync::Arc;

use super::{Tallies, domains::DomainCache, rule::filter_rules};
use crate::{cluster::Cluster, pod::PodInfo};

#[derive(Debug, Default)]
pub struct KeptTallies {
    latest: Option<Latest>,
    domains: DomainCache,
}

#[derive(Debug)]
struct Latest {
    pod: Arc<PodInfo>,
    tallies: Tallies,
    /// Up to where the cluster's journal is applied.
    position: u64,
}

impl KeptTallies {
    /// All calls must be for the same cluster.
    pub fn for_pod(&mut self, pod: &Arc<PodInfo>, cluster: &Cluster) -> &Tallies {
        let rules = filter_rules(pod, cluster);
        let usable = self.latest.take().filter(|latest| {
            latest.tallies.can_follow(&cluster.journal, latest.position)
                && latest.pod.needs() == pod.needs()
                && latest.tallies.0.iter().map(|tally| &tally.rule).eq(&rules)
        });
        let tallies = match usable {
            None => Tallies::new(rules, pod, cluster, &mut self.domains),
            Some(Latest { mut tallies, position, .. }) => {
                for (node, change) in cluster.journal.since(position) {
                    tallies.follow(change, *node, pod, cluster);
                }
                tallies
            }
        };
        &self.latest.insert(Latest { pod: Arc::clone(pod), tallies, position: cluster.journal.end() }).tallies
    }
}
