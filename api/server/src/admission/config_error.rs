//! What can be wrong in the file of `--admission-control-config-file`, and in the files that it names.

use trireme_primitives::field::FieldError;
use trireme_text::yaml;

use super::{
    config_file::PLUGINS,
    limited_resources::LimitedRuleError,
    optional::{image_policy::TTL_LIMIT_SECONDS, node_selector::InvalidSelector, tolerations::TolerationsError},
};
use crate::watched_file::FileError;

#[derive(Debug, thiserror::Error)]
pub enum PluginConfigError {
    #[error(transparent)]
    Yaml(#[from] yaml::Error),
    #[error("expected `apiVersion: {api_version}` and `kind: {kind}`")]
    WrongType { api_version: &'static str, kind: &'static str },
    #[error("plugins[{position}]: only {} have settings; remove {name:?}", PLUGINS.join(", "))]
    UnknownPlugin { position: usize, name: String },
    #[error("plugins[{position}]: {plugin} is listed twice; keep one entry")]
    RepeatedPlugin { position: usize, plugin: &'static str },
    #[error("restart the master to change from `configuration` to `path`")]
    MovedToOwnFile,
    /// A mistake in settings that are inline, and begin at this line.
    #[error("line {line}: {error}")]
    Inline { line: u32, error: Box<Self> },

    // The mistakes in the settings of single plug-ins.
    #[error("`limits` needs at least one entry, and each a positive `qps` and `burst`")]
    EventLimits,
    #[error("kubeConfigFile: {0}")]
    ImagePolicyKubeconfig(FileError),
    #[error("{field} must be from 1 to {TTL_LIMIT_SECONDS} seconds, or -1 for no cache")]
    ImagePolicyTtl { field: &'static str },
    #[error("limitedResources[{position}]: {error}")]
    LimitedResource { position: usize, error: LimitedRuleError },
    #[error("{namespace}: {error}")]
    NodeSelector { namespace: String, error: InvalidSelector },
    #[error("defaults.{key} is unknown; use enforce, audit or warn, or one of them with -version")]
    UnknownPodSecurityDefault { key: String },
    #[error("{0}")]
    InvalidPodSecurityDefault(FieldError),
    #[error("exemptions: a name must not be empty")]
    EmptyPodSecurityExemption,
    #[error(transparent)]
    Tolerations(#[from] TolerationsError),
}
