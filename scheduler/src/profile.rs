//! A profile: how the pods with one `schedulerName` are filtered and scored. The defaults are kube-scheduler's.

use std::{collections::BTreeSet, time::Duration};

use trireme_placement::nodes::NodeAffinity;

use crate::{constraints::SpreadConstraint, rejection::Plugin};

/// The `schedulerName` of pods that do not choose another scheduler.
pub const DEFAULT_SCHEDULER_NAME: &str = "default-scheduler";

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Profile {
    /// Also the component name in events.
    pub name: String,
    pub disabled_filters: BTreeSet<Plugin>,
    pub weights: Weights,
    /// When the search for feasible nodes stops, for pods without a ranking. Zero chooses it by the size of the cluster.
    pub percentage_of_nodes_to_score: usize,
    /// `None` if pods never preempt others.
    pub preemption: Option<CandidateLimit>,
    /// Extended resources that no node needs to have: by name, and by the part before the slash.
    pub ignored_resources: BTreeSet<String>,
    pub ignored_resource_groups: BTreeSet<String>,
    pub strategy: ScoringStrategy,
    /// The resources that the strategy scores, with their weights.
    pub scored_resources: Vec<(String, i64)>,
    pub balanced_resources: Vec<String>,
    /// Holds for every pod, in addition to its own.
    pub added_affinity: NodeAffinity,
    /// The weight of required affinity terms of assigned pods in scores.
    pub hard_pod_affinity_weight: i64,
    /// Whether the terms of assigned pods count only for pods that have preferred terms themselves.
    pub ignores_preferred_terms_of_existing_pods: bool,
    /// The constraints of pods that have none, without selectors. `None` stands for the built-in ones.
    pub default_spread: Option<Vec<SpreadConstraint>>,
    /// A pod loses its node if its PVCs are not bound after this time.
    pub bind_timeout: Duration,
    /// The same for the binding conditions of its devices.
    pub device_binding_timeout: Duration,
}

impl Default for Profile {
    fn default() -> Self {
        Self {
            name: DEFAULT_SCHEDULER_NAME.to_owned(),
            disabled_filters: BTreeSet::new(),
            weights: Weights::default(),
            percentage_of_nodes_to_score: 0,
            preemption: Some(CandidateLimit { percentage: 10, absolute: 100 }),
            ignored_resources: BTreeSet::new(),
            ignored_resource_groups: BTreeSet::new(),
            strategy: ScoringStrategy::LeastAllocated,
            scored_resources: vec![("cpu".to_owned(), 1), ("memory".to_owned(), 1)],
            balanced_resources: vec!["cpu".to_owned(), "memory".to_owned()],
            added_affinity: NodeAffinity::default(),
            hard_pod_affinity_weight: 1,
            ignores_preferred_terms_of_existing_pods: false,
            default_spread: None,
            bind_timeout: Duration::from_secs(600),
            device_binding_timeout: Duration::from_secs(600),
        }
    }
}

impl Profile {
    pub fn runs(&self, filter: Plugin) -> bool {
        !self.disabled_filters.contains(&filter)
    }

    pub fn ignores_resource(&self, name: &str) -> bool {
        name.split_once('/')
            .is_some_and(|(group, _)| self.ignored_resources.contains(name) || self.ignored_resource_groups.contains(group))
    }
}

/// The weight of each plugin's score. Zero switches it off.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Weights {
    pub taint_toleration: i64,
    pub node_affinity: i64,
    pub node_resources_fit: i64,
    pub topology_spread: i64,
    pub inter_pod_affinity: i64,
    pub balanced_allocation: i64,
    pub image_locality: i64,
    pub dynamic_resources: i64,
}

impl Default for Weights {
    fn default() -> Self {
        Self {
            taint_toleration: 3,
            node_affinity: 2,
            node_resources_fit: 1,
            topology_spread: 2,
            inter_pod_affinity: 2,
            balanced_allocation: 1,
            image_locality: 1,
            dynamic_resources: 2,
        }
    }
}

/// How the used share of a resource becomes a score.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ScoringStrategy {
    LeastAllocated,
    MostAllocated,
    /// A line through points of percent used and score, ordered by the first. Never empty.
    RequestedToCapacityRatio(Vec<(i64, i64)>),
}

/// Preemption compares at least this many nodes, if that many have victims: the larger of both limits.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct CandidateLimit {
    pub percentage: usize,
    pub absolute: usize,
}
