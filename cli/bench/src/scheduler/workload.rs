//! The workloads in `workloads.yaml`, and their nodes and pods.

use anyhow::Result;
use k8s_openapi::api::core::v1::{Node, Pod};
use serde::Deserialize;
use serde_json::{Map, Value, json};

use super::devices::Devices;

pub const NAMESPACE: &str = "bench";
const ZONES: u32 = 3;

#[derive(Deserialize)]
#[serde(deny_unknown_fields, rename_all = "camelCase")]
pub struct Workload {
    pub name: String,
    #[serde(default)]
    pub existing: Pods,
    pub measured: Pods,
    /// For all nodes and the measured pods.
    pub devices: Option<Devices>,
    /// A node joins each time this many pods are bound.
    pub pods_per_new_node: Option<u64>,
}

impl Workload {
    pub fn all() -> Result<Vec<Self>> {
        Ok(trireme_text::yaml::from_str(include_str!("workloads.yaml"))?)
    }
}

#[derive(Default, Deserialize)]
#[serde(default, deny_unknown_fields, rename_all = "camelCase")]
pub struct Pods {
    per_node: f64,
    replicas: Option<u32>,
    /// Each pod may only use the node with its number, as in a DaemonSet.
    names_node: bool,
    /// The value of their only label.
    color: String,
    cpu: Option<String>,
    spec: Map<String, Value>,
}

impl Pods {
    pub fn count(&self, nodes: u32) -> u32 {
        (self.per_node * f64::from(nodes)) as u32
    }

    pub fn pod(&self, prefix: &str, number: u32) -> Result<Pod> {
        let requests = json!({ "cpu": self.cpu.as_deref().unwrap_or("100m"), "memory": "500Mi" });
        let mut spec = Value::Object(self.spec.clone());
        spec["containers"] = json!([{ "name": "main", "image": "pause:3", "resources": { "requests": requests } }]);
        if self.names_node {
            let term = json!({ "matchFields": [{ "key": "metadata.name", "operator": "In", "values": [node_name(number)] }] });
            let required = json!({ "requiredDuringSchedulingIgnoredDuringExecution": { "nodeSelectorTerms": [term] } });
            spec["affinity"] = json!({ "nodeAffinity": required });
        }
        let owner = self.replicas.map(|replicas| format!("{prefix}-set-{}", number / replicas));
        let owners =
            owner.map(|it| [json!({ "apiVersion": "apps/v1", "kind": "ReplicaSet", "name": it, "uid": it, "controller": true })]);
        let name = format!("{prefix}-{number}");
        let labels = json!({ "color": self.color });
        let metadata = json!({ "namespace": NAMESPACE, "name": name, "uid": name, "labels": labels, "ownerReferences": owners });
        Ok(serde_json::from_value(json!({ "metadata": metadata, "spec": spec }))?)
    }
}

fn node_name(number: u32) -> String {
    format!("node-{number}")
}

pub fn node(number: u32) -> Result<Node> {
    let name = node_name(number);
    let labels = json!({ "kubernetes.io/hostname": name, "topology.kubernetes.io/zone": format!("zone-{}", number % ZONES) });
    let status = json!({ "allocatable": { "cpu": "4", "memory": "32Gi", "pods": "110" } });
    Ok(serde_json::from_value(json!({ "metadata": { "name": name, "labels": labels }, "status": status }))?)
}
