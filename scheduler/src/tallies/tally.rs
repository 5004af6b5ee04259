//! The running counts for one rule.

use std::{
    collections::{BTreeMap, HashMap, HashSet},
    hash::Hash,
    sync::Arc,
};

use super::{
    domains::{Domain, Domains},
    rule::{Effect, Rule},
};
use crate::{
    cluster::Cluster,
    node::{HOSTNAME_LABEL, NodeIndex},
    pod::PodInfo,
    pod_set::PodSet,
};

/// Where a node stands in one tally. The rule treats nodes with the same cell alike, and a cell changes only with the node's own
/// pods.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Cell {
    /// The node lacks the label.
    Unlabeled,
    /// The node is in this domain with others.
    Shared(Domain),
    /// The node is a domain of its own, with this number of pods.
    Alone(i64),
}

#[derive(Debug)]
pub struct Tally {
    pub rule: Rule,
    domains: Arc<Domains>,
    /// For a hard spread constraint, the number of domains that have an included node.
    eligible_domains: usize,
    /// Neither has zeros.
    by_node: HashMap<NodeIndex, i64>,
    by_domain: HashMap<Domain, i64>,
    /// How many domains have each number of pods other than zero.
    histogram: BTreeMap<i64, usize>,
}

impl Tally {
    /// `subject` is the pod that has the rule, here and below.
    pub fn new(rule: Rule, domains: Arc<Domains>, subject: &PodInfo, cluster: &Cluster) -> Self {
        let mut eligible = HashSet::new();
        if matches!(rule.effect, Effect::HardSpread { .. }) {
            let included = cluster.nodes().filter(|(_, node, spec)| rule.inclusion.includes(subject, node, spec));
            eligible.extend(included.filter_map(|(index, ..)| domains.domain_of(index)));
        }
        let pods = rule.pods.clone();
        let mut tally = Self {
            rule,
            domains,
            eligible_domains: eligible.len(),
            by_node: HashMap::new(),
            by_domain: HashMap::new(),
            histogram: BTreeMap::new(),
        };
        tally.count_instead(pods, subject, cluster);
        tally
    }

    /// Starts again with other pods.
    pub fn count_instead(&mut self, pods: PodSet, subject: &PodInfo, cluster: &Cluster) {
        self.by_node = HashMap::new();
        self.by_domain = HashMap::new();
        self.histogram = BTreeMap::new();
        pods.visit(cluster, |node, count| self.add(node, count as i64, subject, cluster));
        self.rule.pods = pods;
    }

    /// Counts more pods on a node, or fewer.
    pub fn add(&mut self, index: NodeIndex, pods: i64, subject: &PodInfo, cluster: &Cluster) {
        let (Some(domain), Some((node, spec))) = (self.domains.domain_of(index), cluster.node(index)) else { return };
        let is_included = self.rule.inclusion.includes(subject, node, spec);
        if is_included || self.counts_single_nodes() {
            add_to(&mut self.by_node, index, pods);
        }
        if !is_included {
            return;
        }
        let sum = add_to(&mut self.by_domain, domain, pods);
        if let Some(domains) = self.histogram.get_mut(&(sum - pods)) {
            *domains -= 1;
            if *domains == 0 {
                self.histogram.remove(&(sum - pods));
            }
        }
        if sum > 0 {
            *self.histogram.entry(sum).or_default() += 1;
        }
    }

    /// As in Kubernetes, a soft constraint for host names looks at each node, whatever its label says.
    pub fn counts_single_nodes(&self) -> bool {
        matches!(self.rule.effect, Effect::SoftSpread { .. }) && &*self.rule.topology_key == HOSTNAME_LABEL
    }

    /// The nodes that have counted pods.
    pub fn nodes(&self) -> impl ExactSizeIterator<Item = NodeIndex> {
        self.by_node.keys().copied()
    }

    pub fn cell(&self, node: NodeIndex) -> Cell {
        match self.domains.domain_of(node) {
            None => Cell::Unlabeled,
            Some(domain) if self.domains.nodes[domain].len() > 1 && !self.counts_single_nodes() => Cell::Shared(domain),
            Some(_) => Cell::Alone(self.by_node.get(&node).copied().unwrap_or(0)),
        }
    }

    /// The number of pods in the cell's domain, if it has one.
    pub fn pods(&self, cell: Cell) -> Option<i64> {
        match cell {
            Cell::Unlabeled => None,
            Cell::Shared(domain) => Some(self.by_domain.get(&domain).copied().unwrap_or(0)),
            Cell::Alone(pods) => Some(pods),
        }
    }

    /// The number of pods in the eligible domain with the fewest. Zero if there are fewer such domains than `min_domains`.
    pub fn fewest(&self, min_domains: i64) -> i64 {
        let all_have_pods = self.by_domain.len() == self.eligible_domains && self.eligible_domains as i64 >= min_domains;
        if all_have_pods { self.histogram.keys().next().copied().unwrap_or(0) } else { 0 }
    }
}

/// Returns the new count.
fn add_to<K: Eq + Hash + Copy>(counts: &mut HashMap<K, i64>, key: K, pods: i64) -> i64 {
    let count = counts.entry(key).or_default();
    *count += pods;
    let count = *count;
    assert!(count >= 0, "a pod must be counted before it is removed");
    if count == 0 {
        counts.remove(&key);
    }
    count
}
