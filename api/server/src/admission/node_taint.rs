//! A new Node gets no pods until the node controller has seen its conditions (Kubernetes' TaintNodesByCondition admission
//! plugin).

use async_trait::async_trait;
use serde_json::{Value, json};
use trireme_kinds::{names::BuiltIn, registry::Resource, status::Status};
use trireme_schema::json::Json;

use super::plugin::{Draft, Plugin, WriteRequest};

const NOT_READY: &str = "node.kubernetes.io/not-ready";

pub struct NodeTaint;

#[async_trait]
impl Plugin for NodeTaint {
    fn handles(&self, resource: &Resource) -> bool {
        resource.is(BuiltIn::Nodes)
    }

    async fn mutate(&self, _write: &WriteRequest<'_>, Draft { object, old, .. }: &mut Draft<'_>) -> Result<(), Status> {
        if old.is_none() && !object.at("spec.taints").items().iter().any(is_not_ready_taint) {
            object.push("spec.taints", json!({ "key": NOT_READY, "effect": "NoSchedule" }));
        }
        Ok(())
    }
}

fn is_not_ready_taint(taint: &Value) -> bool {
    taint["key"] == NOT_READY && taint["effect"] == "NoSchedule"
}
