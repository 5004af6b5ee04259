//! The spread constraints that hold for a pod: its own, or else the defaults of its profile.
//!
//! As in Kubernetes, a pod of a controller or service that has no constraints gets two soft ones: for zones and for nodes.
//! Trireme adds a stronger rule for pods that state no preferences: they go to a zone with the fewest pods of their controller
//! if one has room, whatever the other scores are.

use std::sync::Arc;

use trireme_primitives::selector::LabelSelector;

use crate::{
    cluster::Cluster,
    constraints::{InclusionPolicy, WhenUnsatisfiable},
    node::{HOSTNAME_LABEL, NodeSpec, NodeState, ZONE_LABEL},
    pod::PodInfo,
    pod_set::PodSet,
    rejection::Plugin,
};

/// The topology keys and skews of the built-in soft constraints.
const BUILT_IN: [(&str, i64); 2] = [(ZONE_LABEL, 1), (HOSTNAME_LABEL, 3)];

/// The nodes whose pods a constraint counts.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Inclusion {
    affinity: InclusionPolicy,
    taints: InclusionPolicy,
    /// A node must have all these labels. The constraints of one kind share them.
    keys: Arc<[Arc<str>]>,
}

impl Inclusion {
    pub fn all_nodes() -> Self {
        Self { affinity: InclusionPolicy::Ignore, taints: InclusionPolicy::Ignore, keys: Arc::default() }
    }

    pub fn includes(&self, pod: &PodInfo, node: &NodeState, spec: &NodeSpec) -> bool {
        self.has_all_keys(spec)
            && (self.affinity == InclusionPolicy::Ignore || pod.node_affinity.matches(&node.name, &spec.labels))
            && (self.taints == InclusionPolicy::Ignore || spec.untolerated_taint(pod).is_none())
    }

    pub fn honors_taints(&self) -> bool {
        self.taints == InclusionPolicy::Honor
    }

    /// Whether nodes get no score unless they have the label of every constraint.
    pub fn requires_keys(&self) -> bool {
        !self.keys.is_empty()
    }

    pub fn has_all_keys(&self, spec: &NodeSpec) -> bool {
        self.keys.iter().all(|key| spec.labels.contains_key(&**key))
    }
}

#[derive(Clone, Debug)]
pub struct Spread {
    pub topology_key: Arc<str>,
    pub max_skew: i64,
    pub min_domains: i64,
    pub pods: PodSet,
    pub inclusion: Inclusion,
}

/// The constraints that rule nodes out.
pub fn hard(pod: &PodInfo, cluster: &Cluster) -> Vec<Spread> {
    if pod.profile.runs(Plugin::PodTopologySpread) { listed(pod, cluster, WhenUnsatisfiable::DoNotSchedule) } else { Vec::new() }
}

/// The constraints that give scores.
pub fn soft(pod: &PodInfo, cluster: &Cluster) -> Vec<Spread> {
    match built_in_pods(pod, cluster) {
        Some(pods) => BUILT_IN.map(|(key, max_skew)| built_in(key, max_skew, pods.clone())).into(),
        None => listed(pod, cluster, WhenUnsatisfiable::ScheduleAnyway),
    }
}

/// The constraint for Trireme's stronger rule, if it holds for the pod.
pub fn over_zones(pod: &PodInfo, cluster: &Cluster) -> Option<Spread> {
    let has_preferences = pod.preferred_node_terms().next().is_some() || !pod.affinity.is_empty();
    if has_preferences || pod.profile.weights.topology_spread == 0 {
        return None;
    }
    Some(built_in(ZONE_LABEL, 1, built_in_pods(pod, cluster)?))
}

fn built_in(key: &str, max_skew: i64, pods: PodSet) -> Spread {
    let inclusion = Inclusion { affinity: InclusionPolicy::Honor, ..Inclusion::all_nodes() };
    Spread { topology_key: key.into(), max_skew, min_domains: 1, pods, inclusion }
}

fn built_in_pods(pod: &PodInfo, cluster: &Cluster) -> Option<PodSet> {
    if pod.spread.is_empty() && pod.profile.default_spread.is_none() { siblings(pod, cluster) } else { None }
}

/// The pods that default constraints count: they have the same controller, or else the same services.
fn siblings(pod: &PodInfo, cluster: &Cluster) -> Option<PodSet> {
    if let Some(controller) = &pod.controller {
        return Some(PodSet::Controller(Arc::clone(controller)));
    }
    let selectors: Vec<LabelSelector> = cluster.services_of(pod).cloned().collect();
    (!selectors.is_empty()).then(|| selected(pod, selectors))
}

/// In kube-scheduler, an empty selector of a spread constraint counts no pods.
fn counted_by(selector: &LabelSelector) -> LabelSelector {
    if selector.is_everything() { LabelSelector::nothing() } else { selector.clone() }
}

fn selected(pod: &PodInfo, selectors: Vec<LabelSelector>) -> PodSet {
    PodSet::Selected { namespace: Arc::clone(&pod.class.namespace), selectors }
}

/// The constraints of one kind that the pod lists, or else its profile.
fn listed(pod: &PodInfo, cluster: &Cluster, when: WhenUnsatisfiable) -> Vec<Spread> {
    let defaults = if pod.spread.is_empty() { pod.profile.default_spread.as_ref() } else { None };
    let constraints = defaults.unwrap_or(&pod.spread).iter().filter(|constraint| constraint.when == when);
    let keys: Arc<[Arc<str>]> = constraints.clone().map(|constraint| Arc::clone(&constraint.topology_key)).collect();
    let mut spreads = Vec::new();
    for constraint in constraints {
        let pods =
            if defaults.is_some() { siblings(pod, cluster) } else { Some(selected(pod, vec![counted_by(&constraint.selector)])) };
        let Some(pods) = pods else { continue };
        spreads.push(Spread {
            topology_key: Arc::clone(&constraint.topology_key),
            max_skew: constraint.max_skew,
            min_domains: constraint.min_domains,
            pods,
            inclusion: Inclusion { affinity: constraint.node_affinity, taints: constraint.node_taints, keys: Arc::clone(&keys) },
        });
    }
    spreads
}
