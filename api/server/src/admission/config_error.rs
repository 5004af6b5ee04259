//! What can be wrong in the file of `--admission-control-config-file`, and in the files that it names.

use trireme_primitives::field::FieldError;
use trireme_schema::normalize::TypeError;
use trireme_text::yaml;

use crate::watched_file::FileError;

#[derive(Debug, thiserror::Error)]
pub enum PluginConfigError {
    #[error(transparent)]
    Yaml(#[from] yaml::Error),
    #[error("expected `apiVersion: {api_version}` and `kind: {kind}`")]
    WrongType { api_version: &'static str, kind: &'static str },
    #[error("plugins[{position}]: only {} have settings; remove {name:?}", known.join(", "))]
    UnknownPlugin { position: usize, name: String, known: &'static [&'static str] },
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
    #[error("{field} must be from 1 to {limit_seconds} seconds, or -1 for no cache")]
    ImagePolicyTtl { field: &'static str, limit_seconds: i64 },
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

/// A mistake in one item of `limitedResources`.
#[derive(Debug, thiserror::Error)]
pub enum LimitedRuleError {
    #[error("set matchContains or matchScopes")]
    MatchesNothing,
    #[error("there is no scope {scope:?}")]
    UnknownScope { scope: String },
    #[error("the scope {scope} needs `resource: {resource}`")]
    ScopeOfOtherResource { scope: String, resource: &'static str },
    #[error("the operator must be In or NotIn with values, or Exists or DoesNotExist without")]
    Operator,
}

#[derive(Debug, thiserror::Error)]
#[error("invalid selector: [{part}]; write labels such as `a=b,c=d`")]
pub struct InvalidSelector {
    pub(super) part: String,
}

/// Why a list of tolerations in the settings or in an annotation is invalid.
#[derive(Debug, thiserror::Error)]
pub enum TolerationsError {
    #[error(transparent)]
    Json(#[from] serde_json::Error),
    #[error(transparent)]
    Type(#[from] TypeError),
    #[error("a toleration has no field {0:?}")]
    UnknownField(String),
}
