//! The writes to Nodes that several loops make. Each fails if the Node has changed since it was read.

use k8s_openapi::api::core::v1::{Node, Taint};
use kube::{
    Api, Client,
    api::{Patch, PatchParams},
};
use serde_json::{Value, json};
use trireme_controlloop::{ControllerError, error::Doing, meta::name};
use trireme_placement::nodes::{OUT_OF_SERVICE, taints};

pub fn taint(key: &str, value: Option<&str>, effect: &str) -> Taint {
    Taint { key: key.to_owned(), value: value.map(str::to_owned), effect: effect.to_owned(), time_added: None }
}

pub fn out_of_service() -> Taint {
    taint(OUT_OF_SERVICE, Some("nodeshutdown"), "NoExecute")
}

/// `changes` is a merge patch.
pub async fn patch(client: &Client, node: &Node, mut changes: Value) -> Result<(), ControllerError> {
    let name = name(&node.metadata);
    changes["metadata"]["resourceVersion"] = json!(node.metadata.resource_version);
    let patched = Api::<Node>::all(client.clone()).patch(name, &PatchParams::default(), &Patch::Merge(changes)).await;
    patched.map(drop).doing(|| format!("changing the node {name}"))
}

pub async fn add_taint(client: &Client, node: &Node, added: Taint) -> Result<(), ControllerError> {
    let all: Vec<&Taint> = taints(node).iter().chain([&added]).collect();
    patch(client, node, json!({ "spec": { "taints": all } })).await
}

pub async fn remove_taints(client: &Client, node: &Node, keys: &[&str]) -> Result<(), ControllerError> {
    let others: Vec<&Taint> = taints(node).iter().filter(|taint| !keys.contains(&taint.key.as_str())).collect();
    patch(client, node, json!({ "spec": { "taints": others } })).await
}
