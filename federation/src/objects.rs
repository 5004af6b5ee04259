//! The kinds `MemberCluster` and `Placement`. Their schemas are in `crds.yaml`.

use std::collections::BTreeMap;

use k8s_openapi::{
    api::core::v1::Namespace,
    apimachinery::pkg::apis::meta::v1::{Condition, ObjectMeta},
};
use kube::{Api, Client, core::ApiResource};
use serde::{Deserialize, Serialize};
use serde_json::Value;
use trireme_controlloop::{custom_kind, discovery::group_of};

pub const CRDS: &str = include_str!("crds.yaml");
/// Has the credentials of members in the host, and the federation's account in each member.
pub const SYSTEM_NAMESPACE: &str = "kube-system";
pub const READY: &str = "Ready";

/// What tells a cluster from all others, as in other multi-cluster tools. A restored snapshot keeps it.
pub async fn cluster_id(client: &Client) -> kube::Result<String> {
    Ok(Api::<Namespace>::all(client.clone()).get(SYSTEM_NAMESPACE).await?.metadata.uid.unwrap_or_default())
}

#[derive(Clone, Debug, Default, Deserialize)]
#[serde(default)]
pub struct MemberCluster {
    pub metadata: ObjectMeta,
    pub spec: MemberSpec,
    pub status: MemberStatus,
}

#[derive(Clone, Debug, Default, PartialEq, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct MemberSpec {
    pub server: String,
    pub tls_server_name: Option<String>,
    pub secret_name: String,
    pub lost_after_seconds: u32,
    pub back_after_seconds: u32,
}

#[derive(Clone, Debug, Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct MemberStatus {
    /// The generation of the spec that the condition `Ready` is about. A leader of an earlier release writes none.
    pub observed_generation: Option<i64>,
    pub conditions: Vec<Condition>,
    /// The kinds of which it may have copies. By this, a new leader finds those that Placements no longer name.
    pub kinds: Vec<RecordedKind>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct RecordedKind {
    pub api_version: String,
    pub kind: String,
    pub plural: String,
}

impl RecordedKind {
    pub fn of(resource: &ApiResource) -> Self {
        Self { api_version: resource.api_version.clone(), kind: resource.kind.clone(), plural: resource.plural.clone() }
    }

    pub fn resource(&self) -> ApiResource {
        ApiResource {
            group: group_of(&self.api_version).to_owned(),
            version: self.api_version.rsplit('/').next().unwrap_or_default().to_owned(),
            api_version: self.api_version.clone(),
            kind: self.kind.clone(),
            plural: self.plural.clone(),
        }
    }
}

#[derive(Clone, Debug, Default, Deserialize)]
#[serde(default)]
pub struct Placement {
    pub metadata: ObjectMeta,
    pub spec: PlacementSpec,
    pub status: PlacementStatus,
}

#[derive(Clone, Debug, Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct PlacementSpec {
    pub objects: Vec<ObjectSelector>,
    pub clusters: ClusterSelector,
    pub replicas: Replicas,
    pub weights: BTreeMap<String, u32>,
    pub overrides: Vec<Override>,
    pub keep_copies: bool,
}

#[derive(Clone, Debug, Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct ObjectSelector {
    pub api_version: String,
    pub kind: String,
    pub namespace: String,
    pub name: Option<String>,
    pub selector: Option<Value>,
}

#[derive(Clone, Debug, Default, Deserialize)]
#[serde(default)]
pub struct ClusterSelector {
    pub names: Option<Vec<String>>,
    pub selector: Option<Value>,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Deserialize)]
pub enum Replicas {
    #[default]
    Copied,
    ByWeight,
    ByFreeRoom,
}

#[derive(Clone, Debug, Default, Deserialize)]
#[serde(default)]
pub struct Override {
    pub clusters: ClusterSelector,
    pub kind: String,
    pub name: Option<String>,
    /// RFC 6902.
    pub patch: Value,
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct PlacementStatus {
    pub observed_generation: Option<i64>,
    pub objects: usize,
    pub clusters: Vec<PlacedIn>,
    pub conditions: Vec<Condition>,
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct PlacedIn {
    pub name: String,
    pub objects: usize,
    /// Those whose copies are up to date.
    pub current: usize,
}

custom_kind!(MemberCluster, "trireme.io" / "v1alpha1" / "memberclusters", ClusterResourceScope);
custom_kind!(Placement, "trireme.io" / "v1alpha1" / "placements", ClusterResourceScope);
