//! The kinds `ServiceExport` and `ServiceImport` of Kubernetes' multi-cluster Services (KEP-1645).

use std::collections::BTreeMap;

use k8s_openapi::apimachinery::pkg::apis::meta::v1::{Condition, ObjectMeta};
use serde::{Deserialize, Serialize};
use serde_json::Value;
use trireme_controlloop::custom_kind;

pub const CRDS: &str = include_str!("services/crds.yaml");

#[derive(Clone, Debug, Default, Deserialize)]
#[serde(default)]
pub struct ServiceExport {
    pub metadata: ObjectMeta,
    pub spec: ExportSpec,
    pub status: Status,
}

#[derive(Clone, Debug, Default, PartialEq, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct ExportSpec {
    pub exported_labels: BTreeMap<String, String>,
    pub exported_annotations: BTreeMap<String, String>,
}

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct ServiceImport {
    pub metadata: ObjectMeta,
    pub spec: Value,
    pub status: Status,
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Status {
    pub conditions: Vec<Condition>,
    /// Only an import has them.
    pub clusters: Vec<ExportingCluster>,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct ExportingCluster {
    pub cluster: String,
}

custom_kind!(ServiceExport, "multicluster.x-k8s.io" / "v1alpha1" / "serviceexports", NamespaceResourceScope);
custom_kind!(ServiceImport, "multicluster.x-k8s.io" / "v1alpha1" / "serviceimports", NamespaceResourceScope);
