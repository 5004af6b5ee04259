//! PodTopologySpread: spreads matching pods evenly over the domains of a topology key, such as zones or nodes.

use std::collections::HashMap;

use super::normalize::{MAX_NODE_SCORE, normalize_spread};
use crate::{
    cluster::Cluster,
    node::{HOSTNAME_LABEL, NodeIndex, NodeSpec, NodeState},
    pod::PodInfo,
    profile::Weights,
    rejection::Rejection,
    spreading::{self, Spread},
};

/// The number of counted pods on each node, by [`NodeIndex`].
fn count_by_node(spread: &Spread, cluster: &Cluster) -> Vec<i64> {
    let mut counts = vec![0; cluster.slot_count()];
    spread.pods.visit(cluster, |node, count| counts[node] += count as i64);
    counts
}

/// A hard constraint with the number of pods in each domain.
struct HardConstraint<'a> {
    spread: Spread,
    /// 1 if the constraint counts the new pod itself, else 0.
    own: i64,
    by_domain: HashMap<&'a str, i64>,
    /// The number of pods in the domain with the fewest.
    fewest: i64,
}

impl<'a> HardConstraint<'a> {
    fn new(spread: Spread, pod: &PodInfo, cluster: &'a Cluster) -> Self {
        let counts = count_by_node(&spread, cluster);
        let mut by_domain: HashMap<&str, i64> = HashMap::new();
        for (index, node, spec) in cluster.nodes() {
            let Some(domain) = spec.labels.get(&*spread.topology_key) else { continue };
            if spread.inclusion.includes(pod, node, spec) {
                *by_domain.entry(domain).or_default() += counts[index];
            }
        }
        let enough_domains = by_domain.len() as i64 >= spread.min_domains;
        let fewest = if enough_domains { by_domain.values().copied().min().unwrap_or(0) } else { 0 };
        Self { own: spread.pods.count_of(pod, cluster), spread, by_domain, fewest }
    }
}

/// The hard constraints of one pod, evaluated against the assigned pods.
#[derive(Default)]
pub struct SpreadFilter<'a> {
    constraints: Vec<HardConstraint<'a>>,
}

impl<'a> SpreadFilter<'a> {
    pub fn new(pod: &'a PodInfo, cluster: &'a Cluster) -> Self {
        let constraints = spreading::hard(pod, cluster).into_iter().map(|spread| HardConstraint::new(spread, pod, cluster));
        Self { constraints: constraints.collect() }
    }

    pub fn check(&self, spec: &NodeSpec) -> Result<(), Rejection> {
        for hard in &self.constraints {
            let domain = spec.labels.get(&*hard.spread.topology_key).ok_or_else(Rejection::missing_spread_label)?;
            let pods = hard.by_domain.get(domain.as_str()).copied().unwrap_or(0);
            if pods + hard.own - hard.fewest > hard.spread.max_skew {
                return Err(Rejection::skew());
            }
        }
        Ok(())
    }
}

/// The number of counted pods in each domain that has one of the `candidates`.
fn count_by_domain<'a>(
    soft: &Spread,
    counts: &[i64],
    pod: &PodInfo,
    cluster: &'a Cluster,
    candidates: impl Iterator<Item = &'a NodeSpec>,
) -> HashMap<&'a str, i64> {
    let domain = |spec: &'a NodeSpec| spec.labels.get(&*soft.topology_key).map(String::as_str);
    let mut by_domain: HashMap<&str, i64> = candidates.filter_map(domain).map(|domain| (domain, 0)).collect();
    for (index, count) in counts.iter().enumerate().filter(|(_, count)| **count > 0) {
        let counted = cluster.node(index).filter(|(node, spec)| soft.inclusion.includes(pod, node, spec));
        if let Some(sum) = counted.and_then(|(_, spec)| by_domain.get_mut(domain(spec)?)) {
            *sum += count;
        }
    }
    by_domain
}

/// What one soft constraint adds to the raw score of a node with `pods` in its domain. More domains make each pod weigh more.
pub fn raw_score(pods: i64, domains: usize, max_skew: i64) -> f64 {
    pods as f64 * ((domains + 2) as f64).ln() + (max_skew - 1) as f64
}

/// The normalized scores of all candidates.
pub fn scores(pod: &PodInfo, cluster: &Cluster, candidates: &[(NodeIndex, &NodeState, &NodeSpec)]) -> Vec<i64> {
    let constraints = spreading::soft(pod, cluster);
    let Some(first) = constraints.first() else { return vec![0; candidates.len()] };
    let mut raw: Vec<Option<f64>> =
        candidates.iter().map(|(_, _, spec)| first.inclusion.has_all_keys(spec).then_some(0.0)).collect();
    let scored = raw.iter().flatten().count();
    for soft in &constraints {
        let counts = count_by_node(soft, cluster);
        let on_node = &*soft.topology_key == HOSTNAME_LABEL;
        let by_domain = if on_node {
            HashMap::new()
        } else {
            let specs = candidates.iter().map(|(_, _, spec)| *spec).filter(|spec| first.inclusion.has_all_keys(spec));
            count_by_domain(soft, &counts, pod, cluster, specs)
        };
        let domains = if on_node { scored } else { by_domain.len() };
        for (score, (index, _, spec)) in raw.iter_mut().zip(candidates) {
            let (Some(score), Some(domain)) = (score, spec.labels.get(&*soft.topology_key)) else { continue };
            let count = if on_node { counts[*index] } else { by_domain.get(domain.as_str()).copied().unwrap_or(0) };
            *score += raw_score(count, domains, soft.max_skew);
        }
    }
    normalize_spread(&raw)
}

/// The score that a zone loses for each additional pod. It outweighs all scores that a pod gets without stating a preference.
pub fn zone_penalty(weights: &Weights) -> i64 {
    let others = weights.node_resources_fit + weights.balanced_allocation + weights.image_locality + weights.taint_toleration;
    MAX_NODE_SCORE * (others + 1) + 1
}

/// Penalties for zones that have more pods of the same controller (or services) than the zone with the fewest.
pub fn default_zone_penalties(pod: &PodInfo, cluster: &Cluster, candidates: &[(NodeIndex, &NodeState, &NodeSpec)]) -> Vec<i64> {
    let Some(zones) = spreading::over_zones(pod, cluster) else { return vec![0; candidates.len()] };
    let specs = candidates.iter().map(|(_, _, spec)| *spec);
    let by_domain = count_by_domain(&zones, &count_by_node(&zones, cluster), pod, cluster, specs.clone());
    let fewest = by_domain.values().copied().min().unwrap_or(0);
    let penalties = specs.map(|spec| {
        let pods = spec.labels.get(&*zones.topology_key).and_then(|zone| by_domain.get(zone.as_str())).copied();
        -zone_penalty(&pod.profile.weights) * pods.map_or(0, |pods| pods - fewest)
    });
    penalties.collect()
}
