//! The requirements of pods for other pods, parsed so that they are cheap to evaluate.

use std::{
    collections::{BTreeSet, HashMap},
    sync::Arc,
};

use k8s_openapi::{api::core::v1 as core, apimachinery::pkg::apis::meta::v1::LabelSelector as LabelSelectorObject};
use serde_json::Value;
use trireme_placement::nodes::LabelMap;
use trireme_primitives::selector::{LabelSelector, Operator, Requirement};

/// The labels of all namespaces, by name.
pub type Namespaces = HashMap<Arc<str>, LabelMap>;

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum WhenUnsatisfiable {
    DoNotSchedule,
    ScheduleAnyway,
}

/// Whether spreading ignores nodes that do not fit the pod for another reason (`nodeAffinityPolicy` and `nodeTaintsPolicy`).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum InclusionPolicy {
    Honor,
    Ignore,
}

impl InclusionPolicy {
    fn parse_or(text: Option<&str>, default: Self) -> Self {
        match text {
            Some("Honor") => Self::Honor,
            Some("Ignore") => Self::Ignore,
            _ => default,
        }
    }
}

/// One of `topologySpreadConstraints`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SpreadConstraint {
    pub topology_key: Arc<str>,
    pub max_skew: i64,
    pub min_domains: i64,
    pub when: WhenUnsatisfiable,
    pub selector: LabelSelector,
    pub node_affinity: InclusionPolicy,
    pub node_taints: InclusionPolicy,
}

impl SpreadConstraint {
    pub fn new(constraint: &core::TopologySpreadConstraint, labels: &LabelMap) -> Self {
        let keyed = constraint.match_label_keys.iter().flatten().filter_map(|key| {
            Some(Requirement { key: key.clone(), operator: Operator::In, values: vec![labels.get(key)?.clone()] })
        });

        Self {
            topology_key: constraint.topology_key.as_str().into(),
            max_skew: i64::from(constraint.max_skew),
            min_domains: i64::from(constraint.min_domains.unwrap_or(1)),
            when: match constraint.when_unsatisfiable.as_str() {
                "ScheduleAnyway" => WhenUnsatisfiable::ScheduleAnyway,
                _ => WhenUnsatisfiable::DoNotSchedule,
            },
            selector: selector_with(constraint.label_selector.as_ref(), keyed.collect()),
            node_affinity: InclusionPolicy::parse_or(constraint.node_affinity_policy.as_deref(), InclusionPolicy::Honor),
            node_taints: InclusionPolicy::parse_or(constraint.node_taints_policy.as_deref(), InclusionPolicy::Ignore),
        }
    }
}

/// One `podAffinityTerm` of pod affinity or anti-affinity.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AffinityTerm {
    pub topology_key: Arc<str>,
    selector: LabelSelector,
    namespaces: BTreeSet<String>,
    /// Selects more namespaces by their labels.
    namespace_selector: Option<LabelSelector>,
    /// Equal for terms with the same meaning.
    pub identity: Arc<str>,
}

impl AffinityTerm {
    pub fn new(term: &core::PodAffinityTerm, namespace: &str, labels: &LabelMap) -> Self {
        let mut keyed = Vec::new();
        for (keys, operator) in [(&term.match_label_keys, Operator::In), (&term.mismatch_label_keys, Operator::NotIn)] {
            keyed.extend(
                keys.iter()
                    .flatten()
                    .filter_map(|key| Some(Requirement { key: key.clone(), operator, values: vec![labels.get(key)?.clone()] })),
            );
        }
        let selector = selector_with(term.label_selector.as_ref(), keyed);
        let mut namespaces: BTreeSet<String> = term.namespaces.iter().flatten().cloned().collect();
        if namespaces.is_empty() && term.namespace_selector.is_none() {
            namespaces.insert(namespace.to_owned());
        }
        let namespace_selector = term.namespace_selector.as_ref().map(|object| selector_with(Some(object), Vec::new()));
        let identity = format!("{}|{selector:?}|{namespaces:?}|{namespace_selector:?}", term.topology_key).into();
        Self { topology_key: term.topology_key.as_str().into(), selector, namespaces, namespace_selector, identity }
    }

    pub fn selects_namespace(&self, namespace: &str, namespaces: &Namespaces) -> bool {
        self.namespaces.contains(namespace)
            || self
                .namespace_selector
                .as_ref()
                .is_some_and(|selector| selector.matches(namespaces.get(namespace).unwrap_or(&LabelMap::new())))
    }

    pub fn matches(&self, namespace: &str, labels: &LabelMap, namespaces: &Namespaces) -> bool {
        self.selects_namespace(namespace, namespaces) && self.selector.matches(labels)
    }

    pub fn matches_labels(&self, labels: &LabelMap) -> bool {
        self.selector.matches(labels)
    }
}

/// The selector of an object with additional requirements. An invalid selector selects nothing.
pub fn selector_with(object: Option<&LabelSelectorObject>, mut more: Vec<Requirement>) -> LabelSelector {
    let value = object.and_then(|object| serde_json::to_value(object).ok()).unwrap_or(Value::Null);
    let selector = LabelSelector::from_json(&value).unwrap_or_else(|_| LabelSelector::nothing());
    if selector.is_nothing() || more.is_empty() {
        return selector;
    }
    more.extend(selector.requirements().iter().cloned());
    LabelSelector::new(more)
}
