//! The settings that choose which kinds and fields the masters serve.

use clap::Args;
use serde::{Deserialize, Serialize};

#[derive(Args, Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub struct ApiSwitches {
    /// Kubernetes feature gates that enable or disable API resources and fields, such as `GenericWorkload=true`. Must be the same
    /// on every master.
    #[arg(long, env = "TRIREME_FEATURE_GATES", value_name = "GATES")]
    pub feature_gates: Option<String>,
    /// API versions or resources to enable or disable, such as `api/beta=true,batch/v1/cronjobs=false`. Must be the same on every
    /// master.
    #[arg(long, env = "TRIREME_RUNTIME_CONFIG", value_name = "VERSIONS")]
    pub runtime_config: Option<String>,
}
