//! The settings that choose which kinds and fields the masters serve.

use clap::Args;
use serde::{Deserialize, Serialize};

#[derive(Args, Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub struct ApiSwitches {
    /// Feature gates of Kubernetes that switch kinds and fields of the API on or off, as in `GenericWorkload=true`. The same on
    /// every master.
    #[arg(long, env = "TRIREME_FEATURE_GATES", value_name = "GATES")]
    pub feature_gates: Option<String>,
    /// API versions or resources to serve or not, as in `api/beta=true,batch/v1/cronjobs=false`. The same on every master.
    #[arg(long, env = "TRIREME_RUNTIME_CONFIG", value_name = "VERSIONS")]
    pub runtime_config: Option<String>,
}
