//! The groups of nodes. Each has three nodes, spread over the zones, and the pods of one workload.

use serde_json::{Value, json};

const LABEL: &str = "pool";

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Pool {
    Pods,
    Zones,
    Volumes,
    /// Nodes without pods, which are witnesses of the others.
    Idle,
}

impl Pool {
    fn name(self) -> &'static str {
        match self {
            Self::Pods => "pods",
            Self::Zones => "zones",
            Self::Volumes => "volumes",
            Self::Idle => "idle",
        }
    }

    /// As `key=value`.
    pub fn label(self) -> String {
        format!("{LABEL}={}", self.name())
    }

    /// The `nodeSelector` of a pod.
    pub fn selector(self) -> Value {
        json!({ LABEL: self.name() })
    }
}
