//! The field `pluginConfig` of a profile: the arguments of single plugins.

use std::{collections::BTreeSet, time::Duration};

use k8s_openapi::api::core::v1 as core;
use serde::{Deserialize, de::DeserializeOwned};
use serde_json::{Map, Value};
use trireme_placement::nodes::{LabelMap, NodeAffinity};
use trireme_primitives::duration;

use super::ArgumentsError;
use crate::{
    constraints::SpreadConstraint,
    profile::{Profile, ScoringStrategy},
};

pub fn apply(plugin: &str, mut arguments: Map<String, Value>, profile: &mut Profile) -> Result<(), ArgumentsError> {
    arguments.retain(|name, _| name != "apiVersion" && name != "kind");
    match plugin {
        "DefaultPreemption" => decode::<Preemption>(arguments)?.apply(profile),
        "DynamicResources" => decode::<DynamicResources>(arguments)?.apply(profile),
        "InterPodAffinity" => decode::<InterPodAffinity>(arguments)?.apply(profile),
        "NodeAffinity" => decode::<AddedAffinity>(arguments)?.apply(profile),
        "NodeResourcesBalancedAllocation" => decode::<Balance>(arguments)?.apply(profile),
        "NodeResourcesFit" => decode::<Fit>(arguments)?.apply(profile),
        "PodTopologySpread" => decode::<Spread>(arguments)?.apply(profile),
        "VolumeBinding" => decode::<VolumeBinding>(arguments)?.apply(profile),
        _ => Err(ArgumentsError::PluginHasNone),
    }
}

fn decode<T: DeserializeOwned>(arguments: Map<String, Value>) -> Result<T, ArgumentsError> {
    serde_json::from_value(Value::Object(arguments)).map_err(ArgumentsError::Malformed)
}

fn require(condition: bool, rule: &'static str) -> Result<(), ArgumentsError> {
    if condition { Ok(()) } else { Err(ArgumentsError::Invalid(rule)) }
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields, rename_all = "camelCase")]
struct Preemption {
    min_candidate_nodes_percentage: Option<usize>,
    min_candidate_nodes_absolute: Option<usize>,
}

impl Preemption {
    fn apply(self, profile: &mut Profile) -> Result<(), ArgumentsError> {
        let Some(limit) = &mut profile.preemption else { return Ok(()) };
        limit.percentage = self.min_candidate_nodes_percentage.unwrap_or(limit.percentage);
        limit.absolute = self.min_candidate_nodes_absolute.unwrap_or(limit.absolute);
        require(limit.percentage <= 100, "minCandidateNodesPercentage must be from 0 to 100")?;
        require(limit.percentage > 0 || limit.absolute > 0, "the percentage and the absolute number cannot both be 0")
    }
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields, rename_all = "camelCase")]
struct InterPodAffinity {
    hard_pod_affinity_weight: Option<i64>,
    #[serde(default)]
    ignore_preferred_terms_of_existing_pods: bool,
}

impl InterPodAffinity {
    fn apply(self, profile: &mut Profile) -> Result<(), ArgumentsError> {
        profile.hard_pod_affinity_weight = self.hard_pod_affinity_weight.unwrap_or(profile.hard_pod_affinity_weight);
        profile.ignores_preferred_terms_of_existing_pods = self.ignore_preferred_terms_of_existing_pods;
        require((0..=100).contains(&profile.hard_pod_affinity_weight), "hardPodAffinityWeight must be from 0 to 100")
    }
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields, rename_all = "camelCase")]
struct AddedAffinity {
    added_affinity: Option<core::NodeAffinity>,
}

impl AddedAffinity {
    fn apply(self, profile: &mut Profile) -> Result<(), ArgumentsError> {
        let affinity = core::Affinity { node_affinity: self.added_affinity, ..core::Affinity::default() };
        profile.added_affinity = NodeAffinity::new(&core::PodSpec { affinity: Some(affinity), ..core::PodSpec::default() });
        let mut weights = profile.added_affinity.preferred.iter().map(|(weight, _)| weight);
        require(weights.all(|weight| (1..=100).contains(weight)), "the weight of a preferred term must be from 1 to 100")
    }
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Resource {
    name: String,
    #[serde(default)]
    weight: u8,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Balance {
    #[serde(default)]
    resources: Vec<Resource>,
}

impl Balance {
    fn apply(self, profile: &mut Profile) -> Result<(), ArgumentsError> {
        require(self.resources.iter().all(|resource| resource.weight <= 1), "the weight of each resource must be 1")?;
        if !self.resources.is_empty() {
            profile.balanced_resources = self.resources.into_iter().map(|resource| resource.name).collect();
        }
        Ok(())
    }
}

#[derive(Default, Deserialize)]
#[serde(default, deny_unknown_fields, rename_all = "camelCase")]
struct Fit {
    ignored_resources: BTreeSet<String>,
    ignored_resource_groups: BTreeSet<String>,
    scoring_strategy: Strategy,
}

#[derive(Default, Deserialize)]
#[serde(default, deny_unknown_fields, rename_all = "camelCase")]
struct Strategy {
    #[serde(rename = "type")]
    name: StrategyName,
    resources: Vec<Resource>,
    requested_to_capacity_ratio: Ratio,
}

#[derive(Default, Deserialize)]
enum StrategyName {
    #[default]
    LeastAllocated,
    MostAllocated,
    RequestedToCapacityRatio,
}

#[derive(Default, Deserialize)]
#[serde(deny_unknown_fields)]
struct Ratio {
    shape: Vec<Point>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Point {
    utilization: u8,
    /// From 0 to 10.
    score: u8,
}

impl Fit {
    fn apply(self, profile: &mut Profile) -> Result<(), ArgumentsError> {
        let Strategy { name, resources, requested_to_capacity_ratio: Ratio { shape } } = self.scoring_strategy;
        profile.ignored_resources = self.ignored_resources;
        profile.ignored_resource_groups = self.ignored_resource_groups;
        require(resources.iter().all(|resource| resource.weight <= 100), "the weight of a resource must be from 1 to 100")?;
        if !resources.is_empty() {
            profile.scored_resources = resources.into_iter().map(|it| (it.name, it.weight.max(1).into())).collect();
        }
        profile.strategy = match name {
            StrategyName::LeastAllocated => ScoringStrategy::LeastAllocated,
            StrategyName::MostAllocated => ScoringStrategy::MostAllocated,
            StrategyName::RequestedToCapacityRatio => {
                let is_valid = shape.is_sorted_by(|left, right| left.utilization < right.utilization)
                    && shape.iter().all(|point| point.utilization <= 100 && point.score <= 10);
                let rule = "RequestedToCapacityRatio needs a shape with rising utilizations up to 100, and scores up to 10";
                require(is_valid && !shape.is_empty(), rule)?;
                let points = shape.iter().map(|point| (point.utilization.into(), i64::from(point.score) * 10));
                ScoringStrategy::RequestedToCapacityRatio(points.collect())
            }
        };
        Ok(())
    }
}

#[derive(Default, Deserialize)]
#[serde(default, deny_unknown_fields, rename_all = "camelCase")]
struct Spread {
    default_constraints: Vec<core::TopologySpreadConstraint>,
    defaulting_type: Defaulting,
}

#[derive(Default, Deserialize, PartialEq)]
enum Defaulting {
    #[default]
    System,
    List,
}

impl Spread {
    fn apply(self, profile: &mut Profile) -> Result<(), ArgumentsError> {
        if self.defaulting_type == Defaulting::System {
            return require(self.default_constraints.is_empty(), "defaultConstraints need defaultingType List");
        }
        for constraint in &self.default_constraints {
            let has_action = matches!(constraint.when_unsatisfiable.as_str(), "DoNotSchedule" | "ScheduleAnyway");
            let is_complete = constraint.max_skew > 0 && !constraint.topology_key.is_empty() && has_action;
            require(is_complete, "a default constraint needs maxSkew, topologyKey and whenUnsatisfiable")?;
            require(constraint.label_selector.is_none(), "a default constraint must not have a labelSelector")?;
        }
        let constraints = self.default_constraints.iter().map(|constraint| SpreadConstraint::new(constraint, &LabelMap::new()));
        profile.default_spread = Some(constraints.collect());
        Ok(())
    }
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields, rename_all = "camelCase")]
struct VolumeBinding {
    bind_timeout_seconds: Option<u32>,
}

impl VolumeBinding {
    fn apply(self, profile: &mut Profile) -> Result<(), ArgumentsError> {
        if let Some(seconds) = self.bind_timeout_seconds {
            profile.bind_timeout = Duration::from_secs(seconds.into());
        }
        require(!profile.bind_timeout.is_zero(), "bindTimeoutSeconds must be at least 1")
    }
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields, rename_all = "camelCase")]
struct DynamicResources {
    binding_timeout: Option<String>,
    filter_timeout: Option<String>,
}

impl DynamicResources {
    fn apply(self, profile: &mut Profile) -> Result<(), ArgumentsError> {
        require(
            self.filter_timeout.is_none(),
            "remove filterTimeout: the search for devices is limited by its steps, not by time",
        )?;
        if let Some(text) = self.binding_timeout {
            let timeout = duration::parse(&text).and_then(|timeout| Duration::try_from(timeout).ok());
            let timeout = timeout.filter(|timeout| timeout.as_secs() >= 1);
            profile.device_binding_timeout =
                timeout.ok_or(ArgumentsError::Invalid("bindingTimeout must be a duration of at least 1s"))?;
        }
        Ok(())
    }
}
