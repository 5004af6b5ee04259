//! Everything that makes a node better or worse for a pod because of other pods, as one list of rules.
//!
//! The pod's own labels matter only for which rules it gets. So pods that differ in a label such as their index have equal rules.

use std::sync::Arc;

use crate::{
    cluster::Cluster,
    constraints::AffinityTerm,
    pod::PodInfo,
    pod_index::TermRole,
    pod_set::PodSet,
    rejection::Plugin,
    spreading::{self, Inclusion, Spread},
};

/// What the number of pods in a node's domain means for the node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Effect {
    /// `own` is 1 if the new pod counts too.
    HardSpread {
        max_skew: i64,
        min_domains: i64,
        own: i64,
    },
    /// A pod that matches its own terms may be the first of its group.
    Affinity {
        matches_itself: bool,
    },
    AntiAffinity,
    ExistingAntiAffinity,
    SoftSpread {
        max_skew: i64,
    },
    Preference {
        weight: i64,
    },
    ZonePenalty,
}

impl Effect {
    pub fn is_filter(self) -> bool {
        !matches!(self, Self::SoftSpread { .. } | Self::Preference { .. } | Self::ZonePenalty)
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Rule {
    pub effect: Effect,
    pub topology_key: Arc<str>,
    pub inclusion: Inclusion,
    pub pods: PodSet,
}

impl Rule {
    fn of_spread(spread: Spread, effect: Effect) -> Self {
        Self { effect, topology_key: spread.topology_key, inclusion: spread.inclusion, pods: spread.pods }
    }

    fn of_term(term: &AffinityTerm, effect: Effect, pods: PodSet) -> Self {
        Self { effect, topology_key: Arc::clone(&term.topology_key), inclusion: Inclusion::all_nodes(), pods }
    }

    /// The rule for a term of the new pod itself. It counts the pods that match the term.
    fn of_own_term(term: &AffinityTerm, effect: Effect) -> Self {
        Self::of_term(term, effect, PodSet::Matching([term.clone()].into()))
    }

    /// Whether the rules differ at most in the pods that they count.
    pub fn is_like(&self, other: &Self) -> bool {
        (self.effect, &self.topology_key, &self.inclusion) == (other.effect, &other.topology_key, &other.inclusion)
    }
}

/// The rules that can reject a node.
pub fn filter_rules(pod: &PodInfo, cluster: &Cluster) -> Vec<Rule> {
    rules(pod, cluster).into_iter().filter(|rule| rule.effect.is_filter()).collect()
}

/// The pod's filters in Kubernetes' order, then its scores.
pub fn rules(pod: &PodInfo, cluster: &Cluster) -> Vec<Rule> {
    let mut rules = Vec::new();
    for spread in spreading::hard(pod, cluster) {
        let own = spread.pods.count_of(pod, cluster);
        let effect = Effect::HardSpread { max_skew: spread.max_skew, min_domains: spread.min_domains, own };
        rules.push(Rule::of_spread(spread, effect));
    }
    let checks_affinity = pod.profile.runs(Plugin::InterPodAffinity);
    if checks_affinity {
        let all = PodSet::Matching(pod.affinity.required.as_slice().into());
        let effect = Effect::Affinity { matches_itself: all.count_of(pod, cluster) > 0 };
        rules.extend(pod.affinity.required.iter().map(|term| Rule::of_term(term, effect, all.clone())));
        rules.extend(pod.affinity.required_anti.iter().map(|term| Rule::of_own_term(term, Effect::AntiAffinity)));
    }
    // The index has the terms of required anti-affinity first.
    for (role, entry) in cluster.terms.entries() {
        let effect = match role {
            TermRole::RequiredAntiAffinity => checks_affinity.then_some(Effect::ExistingAntiAffinity),
            _ => role.weight_for(pod).map(|weight| Effect::Preference { weight }),
        };
        if let Some(effect) = effect
            && entry.term.matches(pod.namespace(), pod.labels(), cluster.namespaces())
        {
            rules.push(Rule::of_term(&entry.term, effect, PodSet::WithTerm((role, Arc::clone(&entry.term.identity)))));
        }
    }
    rules.extend(
        pod.affinity.preferred.iter().map(|(weight, term)| Rule::of_own_term(term, Effect::Preference { weight: *weight })),
    );
    for spread in spreading::soft(pod, cluster) {
        let effect = Effect::SoftSpread { max_skew: spread.max_skew };
        rules.push(Rule::of_spread(spread, effect));
    }
    rules.extend(spreading::over_zones(pod, cluster).map(|spread| Rule::of_spread(spread, Effect::ZonePenalty)));
    rules
}
