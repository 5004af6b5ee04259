//! InterPodAffinity: places a pod near selected other pods, or away from them. The terms of assigned pods affect the new pod,
//! too.

use std::{collections::HashMap, sync::Arc};

use super::normalize::normalize_range;
use crate::{
    cluster::Cluster,
    constraints::AffinityTerm,
    node::{NodeIndex, NodeSpec, NodeState},
    pod::PodInfo,
    pod_index::TermRole,
    rejection::Rejection,
};

/// A number for each domain of one topology key.
type Domains<'a> = HashMap<&'a str, i64>;

/// The value of a node's label `key`.
fn domain<'a>(cluster: &'a Cluster, index: NodeIndex, key: &str) -> Option<&'a str> {
    cluster.node(index)?.1.labels.get(key).map(String::as_str)
}

/// The number of assigned pods in each domain that match all `terms`.
fn count_matching<'a>(terms: &[&AffinityTerm], key: &str, cluster: &'a Cluster) -> Domains<'a> {
    let mut domains = Domains::new();
    cluster.classes.visit_matching(
        |namespace| terms.iter().all(|term| term.selects_namespace(namespace, cluster.namespaces())),
        |class| terms.iter().all(|term| term.matches_labels(&class.labels)),
        |node, count| {
            if let Some(domain) = domain(cluster, node, key) {
                *domains.entry(domain).or_default() += count as i64;
            }
        },
    );
    domains
}

/// The required terms for one pod, evaluated against the assigned pods.
pub struct AffinityFilter<'a> {
    /// For each affinity term, the domains with pods that match all affinity terms.
    affinity: Vec<(&'a AffinityTerm, Domains<'a>)>,
    /// No assigned pod matches all affinity terms, but this pod itself does. As the first of its group it may go to any domain.
    is_first_of_group: bool,
    /// For each anti-affinity term, the domains with pods that match it.
    anti_affinity: Vec<(&'a AffinityTerm, Domains<'a>)>,
    /// The domains that are excluded by anti-affinity terms of assigned pods, by topology key.
    excluded: HashMap<Arc<str>, Domains<'a>>,
}

impl<'a> AffinityFilter<'a> {
    pub fn new(pod: &'a PodInfo, cluster: &'a Cluster) -> Self {
        let all: Vec<&AffinityTerm> = pod.affinity.required.iter().collect();
        let affinity: Vec<_> =
            pod.affinity.required.iter().map(|term| (term, count_matching(&all, &term.topology_key, cluster))).collect();
        let matches_itself = all.iter().all(|term| term.matches(pod.namespace(), pod.labels(), cluster.namespaces()));
        let is_first_of_group = matches_itself && affinity.iter().all(|(_, domains)| domains.is_empty());
        let anti_terms = pod.affinity.required_anti.iter();
        let anti_affinity = anti_terms.map(|term| (term, count_matching(&[term], &term.topology_key, cluster))).collect();
        Self { affinity, is_first_of_group, anti_affinity, excluded: excluded_domains(pod, cluster) }
    }

    pub fn check(&self, spec: &NodeSpec) -> Result<(), Rejection> {
        let matches_affinity = self.affinity.iter().all(|(term, domains)| is_in_one_of(spec, &term.topology_key, domains));
        if !(matches_affinity || self.may_start_group_on(spec)) {
            return Err(Rejection::affinity());
        }
        if self.anti_affinity.iter().any(|(term, domains)| is_in_one_of(spec, &term.topology_key, domains)) {
            return Err(Rejection::anti_affinity());
        }
        if self.excluded.iter().any(|(key, domains)| is_in_one_of(spec, key, domains)) {
            return Err(Rejection::existing_anti_affinity());
        }
        Ok(())
    }

    fn may_start_group_on(&self, spec: &NodeSpec) -> bool {
        self.is_first_of_group && self.affinity.iter().all(|(term, _)| spec.labels.contains_key(&*term.topology_key))
    }
}

/// Whether the node's label `key` names one of the domains.
fn is_in_one_of(spec: &NodeSpec, key: &str, domains: &Domains<'_>) -> bool {
    spec.labels.get(key).is_some_and(|domain| domains.contains_key(domain.as_str()))
}

/// The domains that required anti-affinity terms of assigned pods exclude for `pod`, by topology key.
fn excluded_domains<'a>(pod: &PodInfo, cluster: &'a Cluster) -> HashMap<Arc<str>, Domains<'a>> {
    let mut excluded: HashMap<Arc<str>, Domains<'a>> = HashMap::new();
    for (role, entry) in cluster.terms.entries() {
        // Entries are sorted by role, and required anti-affinity is the first.
        if role != TermRole::RequiredAntiAffinity {
            break;
        }
        if !entry.term.matches(pod.namespace(), pod.labels(), cluster.namespaces()) {
            continue;
        }
        let domains = excluded.entry(Arc::clone(&entry.term.topology_key)).or_default();
        for (node, count) in entry.nodes() {
            if let Some(domain) = domain(cluster, node, &entry.term.topology_key) {
                *domains.entry(domain).or_default() += count as i64;
            }
        }
    }
    excluded
}

/// The normalized scores of all candidates.
pub fn scores(pod: &PodInfo, cluster: &Cluster, candidates: &[(NodeIndex, &NodeState, &NodeSpec)]) -> Vec<i64> {
    let mut sums: HashMap<Arc<str>, Domains<'_>> = HashMap::new();
    for (weight, term) in &pod.affinity.preferred {
        let domains = sums.entry(Arc::clone(&term.topology_key)).or_default();
        for (domain, count) in count_matching(&[term], &term.topology_key, cluster) {
            *domains.entry(domain).or_default() += weight * count;
        }
    }
    for (role, entry) in cluster.terms.entries() {
        let Some(weight) = role.weight_for(pod) else { continue };
        if !entry.term.matches(pod.namespace(), pod.labels(), cluster.namespaces()) {
            continue;
        }
        let domains = sums.entry(Arc::clone(&entry.term.topology_key)).or_default();
        for (node, count) in entry.nodes() {
            if let Some(domain) = domain(cluster, node, &entry.term.topology_key) {
                *domains.entry(domain).or_default() += weight * count as i64;
            }
        }
    }
    normalize_range(candidates.iter().map(|(_, _, spec)| sum_for_node(spec, &sums)).collect())
}

/// Adds up the numbers of the node's domains, one for each topology key.
fn sum_for_node(spec: &NodeSpec, by_key: &HashMap<Arc<str>, Domains<'_>>) -> i64 {
    by_key.iter().filter_map(|(key, domains)| domains.get(spec.labels.get(&**key)?.as_str())).sum()
}
