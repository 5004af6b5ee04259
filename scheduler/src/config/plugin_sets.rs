//! The field `plugins` of a profile: which plugins run, and the weights of their scores. Their order is fixed.

use std::collections::BTreeMap;

use serde::Deserialize;

use super::ProfileError;
use crate::{profile::Profile, rejection::Plugin};

const MULTI_POINT: &str = "multiPoint";
const EXTENSION_POINTS: &str = "multiPoint preEnqueue queueSort preFilter filter postFilter preScore score reserve permit preBind bind \
                                postBind placementGenerate placementScore";
const FILTERS: [(&str, Plugin); 10] = [
    ("NodeUnschedulable", Plugin::NodeUnschedulable),
    ("NodeName", Plugin::NodeName),
    ("TaintToleration", Plugin::TaintToleration),
    ("NodeAffinity", Plugin::NodeAffinity),
    ("NodePorts", Plugin::NodePorts),
    ("NodeResourcesFit", Plugin::NodeResourcesFit),
    ("PodTopologySpread", Plugin::PodTopologySpread),
    ("InterPodAffinity", Plugin::InterPodAffinity),
    ("NodeVolumeLimits", Plugin::NodeVolumeLimits),
    ("DynamicResources", Plugin::DynamicResources),
];
/// The plugins that always run, with their extension points.
const REQUIRED: [(&str, &str); 6] = [
    ("SchedulingGates", "preEnqueue"),
    ("PrioritySort", "queueSort"),
    ("VolumeRestrictions", "filter"),
    ("VolumeBinding", "filter"),
    ("VolumeZone", "filter"),
    ("DefaultBinder", "bind"),
];
/// The other plugins of kube-scheduler.
const OTHERS: &str = "NodeResourcesBalancedAllocation ImageLocality DefaultPreemption NodeDeclaredFeatures GangScheduling";

/// The sets by extension point.
#[derive(Default, Deserialize)]
pub struct PluginSets(BTreeMap<String, PluginSet>);

#[derive(Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
struct PluginSet {
    enabled: Vec<Entry>,
    disabled: Vec<Entry>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Entry {
    name: String,
    #[serde(default)]
    weight: u16,
}

fn is_known_plugin(plugin: &str) -> bool {
    FILTERS.iter().any(|(name, _)| *name == plugin)
        || REQUIRED.iter().any(|(name, _)| *name == plugin)
        || OTHERS.split(' ').any(|name| name == plugin)
}

impl PluginSets {
    pub fn apply(&self, profile: &mut Profile) -> Result<(), ProfileError> {
        self.check_names()?;
        if let Some((name, point)) = REQUIRED.into_iter().find(|(name, point)| !self.runs(name, point)) {
            return Err(ProfileError::RequiredPluginDisabled { point, plugin: name });
        }
        profile.disabled_filters = FILTERS.iter().filter(|(name, _)| !self.runs(name, "filter")).map(|(_, it)| *it).collect();
        if !self.runs("DefaultPreemption", "postFilter") {
            profile.preemption = None;
        }
        let weights = &mut profile.weights;
        for (name, weight) in [
            ("TaintToleration", &mut weights.taint_toleration),
            ("NodeAffinity", &mut weights.node_affinity),
            ("NodeResourcesFit", &mut weights.node_resources_fit),
            ("PodTopologySpread", &mut weights.topology_spread),
            ("InterPodAffinity", &mut weights.inter_pod_affinity),
            ("NodeResourcesBalancedAllocation", &mut weights.balanced_allocation),
            ("ImageLocality", &mut weights.image_locality),
            ("DynamicResources", &mut weights.dynamic_resources),
        ] {
            *weight = self.weight(name, "score").unwrap_or(*weight);
        }
        Ok(())
    }

    fn check_names(&self) -> Result<(), ProfileError> {
        for (point, set) in &self.0 {
            if !EXTENSION_POINTS.split(' ').any(|known| known == point) {
                return Err(ProfileError::UnknownExtensionPoint(point.clone()));
            }
            let mut named = set.enabled.iter().chain(set.disabled.iter().filter(|entry| entry.name != "*"));
            if let Some(unknown) = named.find(|entry| !is_known_plugin(&entry.name)) {
                return Err(ProfileError::UnknownPlugin { point: point.clone(), plugin: unknown.name.clone() });
            }
        }
        Ok(())
    }

    fn runs(&self, plugin: &str, point: &str) -> bool {
        self.weight(plugin, point) != Some(0)
    }

    /// Zero if the plugin is disabled at this point, and `None` if no set mentions it.
    fn weight(&self, plugin: &str, point: &str) -> Option<i64> {
        [point, MULTI_POINT].into_iter().filter_map(|point| self.0.get(point)).find_map(|set| {
            if let Some(entry) = set.enabled.iter().find(|entry| entry.name == plugin) {
                return Some(i64::from(entry.weight.max(1)));
            }
            let is_disabled = set.disabled.iter().any(|entry| entry.name == plugin || entry.name == "*");
            is_disabled.then_some(0)
        })
    }
}
