//! What can be wrong with a KubeSchedulerConfiguration. Each message is one line that starts with the path of the wrong field.

use trireme_text::yaml;

#[derive(Debug, thiserror::Error)]
pub enum ConfigError {
    /// The text is not YAML or JSON, or a field has the wrong type.
    #[error("{0}")]
    Syntax(yaml::Error),
    /// `message` is the text of `cause`, preceded by the field's line if the file has that field.
    #[error("{message}")]
    Setting { cause: SettingError, message: String },
}

#[derive(Debug, thiserror::Error)]
pub enum SettingError {
    #[error("expected apiVersion {api_version} and kind {kind}")]
    WrongKind { api_version: &'static str, kind: &'static str },
    #[error("{0}: unknown field")]
    UnknownField(String),
    #[error("extenders are not supported; run kube-scheduler under another schedulerName for their pods")]
    Extenders,
    #[error("podInitialBackoffSeconds must be from 1 to podMaxBackoffSeconds")]
    BackoffOutOfRange,
    #[error("profiles[{position}].{cause}")]
    Profile { position: usize, cause: ProfileError },
}

#[derive(Debug, thiserror::Error)]
pub enum ProfileError {
    #[error("schedulerName: each profile needs a unique name")]
    NameNotUnique,
    #[error("percentageOfNodesToScore: must be from 0 to 100")]
    PercentageOutOfRange,
    #[error("pluginConfig[{plugin}]: {cause}")]
    Arguments { plugin: String, cause: ArgumentsError },
    #[error("plugins.{0}: there is no such extension point")]
    UnknownExtensionPoint(String),
    #[error("plugins.{point}: there is no plugin {plugin}")]
    UnknownPlugin { point: String, plugin: String },
    #[error("plugins.{point}: {plugin} cannot be disabled")]
    RequiredPluginDisabled { point: &'static str, plugin: &'static str },
}

#[derive(Debug, thiserror::Error)]
pub enum ArgumentsError {
    #[error("there are no arguments for this plugin")]
    PluginHasNone,
    /// An argument is unknown, or has the wrong type.
    #[error("{0}")]
    Malformed(serde_json::Error),
    /// A value breaks this rule.
    #[error("{0}")]
    Invalid(&'static str),
}
