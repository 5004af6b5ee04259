//! The kinds `Zone` and `ZonePolicy`. Their schemas are in `controllers/src/zones/crds.yaml`.

use k8s_openapi::apimachinery::pkg::apis::meta::v1::{ObjectMeta, Time};
use serde::{Deserialize, Serialize};
use trireme_controlloop::custom_kind;

use super::{drill::Drill, report::Link};

/// The state of the nodes with one zone label. The leader writes it.
#[derive(Clone, Debug, Default, Deserialize)]
#[serde(default)]
pub struct Zone {
    pub metadata: ObjectMeta,
    pub status: ZoneStatus,
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct ZoneStatus {
    /// The value of the nodes' label, which need not be a valid name. Empty for the nodes without a zone.
    pub label: String,
    pub state: ZoneState,
    /// When the state began. A change between `Lost` and `Unreachable` does not count.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub since: Option<Time>,
    pub nodes: u32,
    pub ready_nodes: u32,
    /// The pods that are bound to its nodes, and have not finished.
    pub pods: u32,
    /// The masters that vote.
    pub masters: Vec<String>,
    /// How often the zone was down, without a long time in between.
    pub recent_losses: u32,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub last_loss: Option<Time>,
    /// The zone was down, and workloads have not spread over it again.
    pub awaits_pods: bool,
    /// The links to the other zones, as this zone's nodes measure them.
    pub links: Vec<Link>,
    pub conditions: Vec<ZoneCondition>,
}

impl ZoneStatus {
    /// The type of the condition that only an evacuated zone has.
    pub const EVACUATED: &str = "Evacuated";

    pub fn evacuation(&self) -> Option<&ZoneCondition> {
        self.conditions.iter().find(|condition| condition.type_ == Self::EVACUATED)
    }

    /// Whether the other masters are no majority of `all_masters`.
    pub fn is_needed_for_quorum(&self, all_masters: usize) -> bool {
        !self.masters.is_empty() && self.masters.len() * 2 >= all_masters
    }
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum ZoneState {
    #[default]
    Healthy,
    /// Some nodes are not ready.
    Degraded,
    /// No node sends heartbeats.
    Unreachable,
    /// Unreachable, and the nodes of the other zones confirm that its machines are gone.
    Lost,
    /// It is back, and pods will move there.
    Recovering,
}

impl ZoneState {
    pub const ALL: [ZoneState; 5] = [Self::Healthy, Self::Degraded, Self::Unreachable, Self::Lost, Self::Recovering];

    pub fn is_down(self) -> bool {
        matches!(self, Self::Unreachable | Self::Lost)
    }
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct ZoneCondition {
    #[serde(rename = "type")]
    pub type_: String,
    pub status: String,
    pub reason: String,
    pub message: String,
}

/// How the cluster handles the loss and the return of a zone. Its one object has the name `default`.
#[derive(Clone, Debug, Default, Deserialize)]
#[serde(default)]
pub struct ZonePolicy {
    pub metadata: ObjectMeta,
    pub spec: ZonePolicySpec,
}

#[derive(Clone, Debug, Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct ZonePolicySpec {
    pub on_loss: Option<String>,
    pub when_full: Option<String>,
    pub on_return: Option<String>,
    pub not_ready_after: Option<String>,
    pub machines_per_minute: Option<u32>,
    pub evacuate_on_bad_links: Option<bool>,
    pub settle_seconds: Option<u32>,
    pub moves_per_minute: Option<u32>,
    pub disruption_budget: Option<bool>,
}

custom_kind!(Zone, "trireme.io" / "v1alpha1" / "zones", ClusterResourceScope);
custom_kind!(ZonePolicy, "trireme.io" / "v1alpha1" / "zonepolicies", ClusterResourceScope);
custom_kind!(Drill, "trireme.io" / "v1alpha1" / "drills", ClusterResourceScope);
