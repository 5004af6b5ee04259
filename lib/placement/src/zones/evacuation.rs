//! The kind `Evacuation`: the one zone that traffic, load balancer addresses and Raft's leadership leave. No pod is touched.

use k8s_openapi::{
    apimachinery::pkg::apis::meta::v1::{ObjectMeta, Time},
    jiff::Timestamp,
};
use serde::{Deserialize, Serialize};
use trireme_controlloop::custom_kind;

/// The schema allows only this name, so two zones can never be evacuated at once.
pub const EVACUATION_NAME: &str = "current";

#[derive(Clone, Debug, Default, Deserialize)]
#[serde(default)]
pub struct Evacuation {
    pub metadata: ObjectMeta,
    pub spec: EvacuationSpec,
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct EvacuationSpec {
    /// The zone's label.
    pub zone: String,
    pub cause: EvacuationCause,
    /// Each node ends the evacuation at this time, even if no master is running.
    pub until: Option<Time>,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum EvacuationCause {
    /// An operator has asked for it. Clients in the zone leave its pods too.
    #[default]
    Manual,
    /// The zone's links to the other zones are lossy or slow. Clients in the zone keep to its pods.
    BadLinks,
}

impl EvacuationSpec {
    pub fn is_active(&self, now: Timestamp) -> bool {
        self.until.as_ref().is_some_and(|until| now < until.0)
    }
}

custom_kind!(Evacuation, "trireme.io" / "v1alpha1" / "evacuations", ClusterResourceScope);
