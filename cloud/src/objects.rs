//! The kinds `Provider` and `MachineGroup`, and what the loops write into Nodes. The schemas are in `crds.yaml`.

use std::collections::BTreeMap;

use k8s_openapi::{
    api::core::v1::{Node, Taint},
    apimachinery::pkg::{
        api::resource::Quantity,
        apis::meta::v1::{Condition, ObjectMeta, Time},
    },
};
use serde::{Deserialize, Serialize};
use trireme_controlloop::{custom_kind, meta::annotation};
use trireme_placement::nodes::{FENCING, LabelMap, taints};

pub const CRDS: &str = include_str!("crds.yaml");

/// An annotation of a Node, or of a Service with a load balancer: the Provider that has it.
pub const PROVIDER: &str = "trireme.io/provider";
/// A label of a Node: its MachineGroup.
pub const GROUP: &str = "trireme.io/machine-group";
/// The taint of a node whose machine is about to be removed.
pub const REMOVING: &str = "trireme.io/removing";

pub fn provider_of(node: &Node) -> Option<&str> {
    annotation(&node.metadata, PROVIDER)
}

/// The name of a Provider, or [`trireme_placement::self_fencing::TAINT_VALUE`].
pub fn fenced_by(node: &Node) -> Option<&str> {
    taints(node).iter().find(|taint| taint.key == FENCING).map(|taint| taint.value.as_deref().unwrap_or_default())
}

pub type Settings = BTreeMap<String, String>;

#[derive(Clone, Debug, Default, Deserialize)]
#[serde(default)]
pub struct Provider {
    pub metadata: ObjectMeta,
    pub spec: ProviderSpec,
    pub status: ProviderStatus,
}

#[derive(Clone, Debug, Default, PartialEq, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct ProviderSpec {
    pub executable: Option<String>,
    pub grpc: Option<String>,
    pub fence_agent: Option<FenceAgent>,
    pub settings: Settings,
    pub secret_name: Option<String>,
    pub timeout_seconds: u32,
    pub poll_seconds: u32,
    pub fencing: Option<Fencing>,
}

#[derive(Clone, Debug, Default, PartialEq, Deserialize)]
#[serde(default)]
pub struct FenceAgent {
    pub name: String,
    /// The agent's options for each node.
    pub nodes: BTreeMap<String, Settings>,
}

#[derive(Clone, Debug, Default, PartialEq, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct Fencing {
    pub after_seconds: u32,
    pub max_percent: u32,
    pub power_on: bool,
    pub node_selector: LabelMap,
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct ProviderStatus {
    pub operations: Vec<String>,
    pub machines: u32,
    pub conditions: Vec<Condition>,
}

#[derive(Clone, Debug, Default, Deserialize)]
#[serde(default)]
pub struct MachineGroup {
    pub metadata: ObjectMeta,
    pub spec: GroupSpec,
    pub status: GroupStatus,
}

#[derive(Clone, Debug, Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct GroupSpec {
    pub provider: String,
    pub zones: Vec<String>,
    pub min: usize,
    pub max: usize,
    pub capacity: BTreeMap<String, Amount>,
    pub labels: LabelMap,
    pub taints: Vec<Taint>,
    pub settings: Settings,
    pub idle_seconds: u32,
    pub idle_percent: u32,
    pub join_timeout_seconds: u32,
}

/// A quantity, which people write as a number or as text.
#[derive(Clone, Debug, Deserialize)]
#[serde(untagged)]
pub enum Amount {
    Number(i64),
    Text(String),
}

impl Amount {
    pub fn text(&self) -> String {
        match self {
            Self::Number(number) => number.to_string(),
            Self::Text(text) => text.clone(),
        }
    }
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct GroupStatus {
    pub size: usize,
    pub running: usize,
    pub machines: Vec<GroupMachine>,
    /// What a real node of the group has for pods. It is a little less than the capacity.
    pub allocatable: BTreeMap<String, Quantity>,
    pub conditions: Vec<Condition>,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct GroupMachine {
    pub name: String,
    pub zone: String,
    pub phase: Phase,
    /// When the phase began.
    pub since: Time,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Phase {
    /// The plug-in is being asked for it.
    Requested,
    /// It exists, and its node is not ready yet.
    Joining,
    Running,
    /// Its node sends no heartbeats. Another machine takes its place in the group.
    Unreachable,
    /// Its Node has been deleted. A machine that still runs registers again.
    Missing,
    /// Its pods are being evicted.
    Draining,
    /// The plug-in is being asked to destroy it.
    Removing,
}

custom_kind!(Provider, "trireme.io" / "v1alpha1" / "providers", ClusterResourceScope);
custom_kind!(MachineGroup, "trireme.io" / "v1alpha1" / "machinegroups", ClusterResourceScope);
