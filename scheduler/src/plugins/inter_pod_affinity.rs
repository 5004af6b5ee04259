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
    cluster.classes.for_each(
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
        let label = |key: &str| spec.labels.get(key).map(String::as_str);
        let in_one_of = |key: &str, domains: &Domains<'_>| label(key).is_some_and(|domain| domains.contains_key(domain));
        let has_all_keys = || self.affinity.iter().all(|(term, _)| label(&term.topology_key).is_some());
        let matches_affinity = self.affinity.iter().all(|(term, domains)| in_one_of(&term.topology_key, domains));
        let may_start_group = || self.is_first_of_group && has_all_keys();
        if !(matches_affinity || may_start_group()) {
            return Err(Rejection::affinity());
        }
        if self.anti_affinity.iter().any(|(term, domains)| in_one_of(&term.topology_key, domains)) {
            return Err(Rejection::anti_affinity());
        }
        if self.excluded.iter().any(|(key, domains)| in_one_of(key, domains)) {
            return Err(Rejection::existing_anti_affinity());
        }
        Ok(())
    }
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
    let sum = |spec: &NodeSpec| -> i64 {
        let sum_in_domain = |(key, domains): (&Arc<str>, &Domains<'_>)| {
            spec.labels.get(&**key).and_then(|domain| domains.get(domain.as_str())).copied().unwrap_or(0)
        };
        sums.iter().map(sum_in_domain).sum()
    };
    normalize_range(candidates.iter().map(|(_, _, spec)| sum(spec)).collect())
}
