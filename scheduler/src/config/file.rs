//! Reads a KubeSchedulerConfiguration (`kubescheduler.config.k8s.io/v1`). What would have no effect is refused, except for the
//! settings of kube-scheduler's own process.

use std::{collections::BTreeSet, sync::Arc, time::Duration};

use serde::{Deserialize, de::IgnoredAny};
use serde_json::{Map, Value};
use trireme_text::yaml;

use super::{
    ConfigError, ProfileError, SettingError, arguments,
    plugin_sets::PluginSets,
    settings::{Backoff, SchedulerConfig},
};
use crate::profile::Profile;

const API_VERSION: &str = "kubescheduler.config.k8s.io/v1";
const KIND: &str = "KubeSchedulerConfiguration";
/// The built-in scheduler has no process, connection or election of its own.
const PROCESS_SETTINGS: [&str; 6] = [
    "clientConnection",
    "delayCacheUntilActive",
    "enableContentionProfiling",
    "enableProfiling",
    "leaderElection",
    "parallelism",
];

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct File {
    api_version: String,
    kind: String,
    percentage_of_nodes_to_score: usize,
    pod_initial_backoff_seconds: Option<u32>,
    pod_max_backoff_seconds: Option<u32>,
    profiles: Vec<ProfileEntry>,
    extenders: Vec<IgnoredAny>,
    #[serde(flatten)]
    others: Map<String, Value>,
}

#[derive(Default, Deserialize)]
#[serde(default, deny_unknown_fields, rename_all = "camelCase")]
struct ProfileEntry {
    scheduler_name: Option<String>,
    percentage_of_nodes_to_score: Option<usize>,
    plugins: PluginSets,
    plugin_config: Vec<PluginConfig>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct PluginConfig {
    name: String,
    #[serde(default)]
    args: Map<String, Value>,
}

impl SchedulerConfig {
    /// The settings in the YAML or JSON of a KubeSchedulerConfiguration.
    ///
    /// # Errors
    /// One line that names the wrong field.
    pub fn parse(text: &str) -> Result<Self, ConfigError> {
        let file = yaml::from_str(text).map_err(ConfigError::Syntax)?;
        Self::from_file(file).map_err(|cause| ConfigError::Setting { message: yaml::with_line(text, cause.to_string()), cause })
    }

    fn from_file(mut file: File) -> Result<Self, SettingError> {
        if (file.api_version.as_str(), file.kind.as_str()) != (API_VERSION, KIND) {
            return Err(SettingError::WrongKind { api_version: API_VERSION, kind: KIND });
        }
        if let Some(unknown) = file.others.keys().find(|name| !PROCESS_SETTINGS.contains(&name.as_str())) {
            return Err(SettingError::UnknownField(unknown.clone()));
        }
        if !file.extenders.is_empty() {
            return Err(SettingError::Extenders);
        }
        if file.profiles.is_empty() {
            file.profiles.push(ProfileEntry::default());
        }
        let mut profiles = Vec::new();
        let mut names = BTreeSet::new();
        for (position, entry) in file.profiles.iter().enumerate() {
            let profile =
                entry.profile(file.percentage_of_nodes_to_score).map_err(|cause| SettingError::Profile { position, cause })?;
            if profile.name.is_empty() || !names.insert(profile.name.clone()) {
                return Err(SettingError::Profile { position, cause: ProfileError::NameNotUnique });
            }
            profiles.push(Arc::new(profile));
        }
        Ok(Self { profiles, backoff: file.backoff()?, ..Self::default() })
    }
}

fn seconds_or(seconds: Option<u32>, default: Duration) -> Duration {
    seconds.map_or(default, |seconds| Duration::from_secs(seconds.into()))
}

impl File {
    fn backoff(&self) -> Result<Backoff, SettingError> {
        let initial = seconds_or(self.pod_initial_backoff_seconds, Backoff::default().initial);
        let max = seconds_or(self.pod_max_backoff_seconds, Backoff::default().max);
        if initial.is_zero() || initial > max {
            return Err(SettingError::BackoffOutOfRange);
        }
        Ok(Backoff { initial, max })
    }
}

impl ProfileEntry {
    fn profile(&self, percentage_of_nodes_to_score: usize) -> Result<Profile, ProfileError> {
        let mut profile = Profile::default();
        if let Some(name) = &self.scheduler_name {
            profile.name.clone_from(name);
        }
        profile.percentage_of_nodes_to_score = self.percentage_of_nodes_to_score.unwrap_or(percentage_of_nodes_to_score);
        if profile.percentage_of_nodes_to_score > 100 {
            return Err(ProfileError::PercentageOutOfRange);
        }
        for PluginConfig { name, args } in &self.plugin_config {
            arguments::apply(name, args.clone(), &mut profile)
                .map_err(|cause| ProfileError::Arguments { plugin: name.clone(), cause })?;
        }
        self.plugins.apply(&mut profile)?;
        Ok(profile)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::rejection::Plugin;

    fn parse(fields: &str) -> Result<SchedulerConfig, ConfigError> {
        SchedulerConfig::parse(&format!("apiVersion: {API_VERSION}\nkind: {KIND}\n{fields}"))
    }

    #[test]
    fn an_empty_file_has_the_defaults() {
        assert_eq!(parse("leaderElection: {leaderElect: false}").unwrap(), SchedulerConfig::default());
    }

    #[test]
    fn an_extension_point_overrides_multi_point() {
        let config = parse(
            "profiles:\n- {}\n- schedulerName: other\n  plugins:\n    \
             multiPoint: {enabled: [{name: ImageLocality, weight: 7}], disabled: [{name: NodePorts}, {name: TaintToleration}]}\n    \
             score: {enabled: [{name: TaintToleration}], disabled: [{name: NodeAffinity}]}\n    \
             postFilter: {disabled: [{name: '*'}]}",
        )
        .unwrap();
        let [default, other] = &config.profiles[..] else { panic!("{config:?}") };
        assert_eq!(**default, Profile::default());
        assert_eq!((other.weights.image_locality, other.weights.taint_toleration, other.weights.node_affinity), (7, 1, 0));
        assert_eq!(other.disabled_filters, [Plugin::TaintToleration, Plugin::NodePorts].into());
        assert_eq!(other.preemption, None);
    }

    #[test]
    fn errors_name_the_field() {
        let with_args = |plugin: &str, args: &str| format!("profiles: [{{pluginConfig: [{{name: {plugin}, args: {args}}}]}}]");
        for (fields, expected) in [
            ("profile: []".to_owned(), "profile: unknown field"),
            ("extenders: [{urlPrefix: x}]".to_owned(), "extenders are not supported"),
            ("podInitialBackoffSeconds: 11".to_owned(), "podInitialBackoffSeconds must be"),
            ("profiles: [{}, {}]".to_owned(), "profiles[1].schedulerName: each profile needs a unique name"),
            ("profiles: [{plugins: {scores: {}}}]".to_owned(), "profiles[0].plugins.scores: there is no such extension point"),
            ("profiles: [{plugins: {score: {enabled: [{name: X}]}}}]".to_owned(), "plugins.score: there is no plugin X"),
            ("profiles: [{plugins: {bind: {disabled: [{name: '*'}]}}}]".to_owned(), "DefaultBinder cannot be disabled"),
            (with_args("NodePorts", "{a: 1}"), "pluginConfig[NodePorts]: there are no arguments"),
            (with_args("InterPodAffinity", "{hardPodAffinityWeight: 101}"), "hardPodAffinityWeight must be from 0 to 100"),
            (with_args("NodeResourcesFit", "{scoringStrategy: {type: RequestedToCapacityRatio}}"), "needs a shape"),
            (with_args("PodTopologySpread", "{defaultConstraints: [{topologyKey: a}]}"), "need defaultingType List"),
        ] {
            let error = parse(&fields).unwrap_err().to_string();
            assert!(error.contains(expected) && !error.contains('\n'), "{fields}: {error}");
        }
        assert!(SchedulerConfig::parse("kind: Pod").unwrap_err().to_string().starts_with("expected apiVersion"));
    }
}
