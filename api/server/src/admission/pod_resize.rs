//! Refuses a resize that the pod's node can never carry out (Kubernetes' PodResizeValidator admission plugin).

use async_trait::async_trait;
use serde_json::{Value, json};
use trireme_kinds::{
    builtin::pod::amounts,
    names::BuiltIn,
    registry::{Part, Resource},
    status::{Cause, Status},
};
use trireme_primitives::quantity::Quantity;
use trireme_schema::json::Json;

use super::plugin::{Draft, Plugin, WriteRequest};
use crate::objects::target::TransactionExtras;

pub struct PodResize;

#[async_trait]
impl Plugin for PodResize {
    fn handles(&self, resource: &Resource) -> bool {
        resource.is(BuiltIn::Pods)
    }

    async fn validate(&self, write: &WriteRequest<'_>, draft: &Draft<'_>) -> Result<TransactionExtras, Status> {
        let spec = &draft.object["spec"];
        let name = spec["nodeName"].text();
        if draft.part != Part::Resize || name.is_empty() || draft.old.is_some_and(|old| old["spec"] == *spec) {
            return Ok(TransactionExtras::default());
        }
        let node = write.objects.cached(BuiltIn::Nodes, name);
        let node = node.ok_or_else(|| write.target.forbidden(&format!("node {name:?} not found")))?;
        let Some((reason, why)) = obstacle(spec, &node.value()) else { return Ok(TransactionExtras::default()) };
        let mut refusal = write.target.forbidden(&why);
        refusal.details.get_or_insert_default().causes.push(Cause { reason: reason.to_owned(), ..Cause::default() });
        Err(refusal)
    }
}

/// The reason of the refusal's cause, and its message.
fn obstacle(spec: &Value, node: &Value) -> Option<(&'static str, String)> {
    if let Some(os) = node["metadata"]["labels"]["kubernetes.io/os"].as_str().filter(|os| *os != "linux") {
        let why = format!("pod resize is only supported on linux nodes, node {} is {os:?}", spec["nodeName"]);
        return Some(("UnsupportedPlatform", why));
    }
    let lists = [amounts::of_pod(&json!({ "spec": spec }), "requests"), amounts::parse(node.at("status.allocatable"))];
    let lack = |name: &str, unit: fn(Quantity) -> i64| {
        let [requested, allocatable] = lists.each_ref().map(|list| list.get(name).copied().map_or(0, unit));
        (requested > allocatable).then(|| format!("{name}, requested: {requested}, allocatable: {allocatable}"))
    };
    let lacks: Vec<String> = lack("cpu", Quantity::millis).into_iter().chain(lack("memory", Quantity::value)).collect();
    (!lacks.is_empty()).then(|| ("NodeCapacity", format!("node didn't have enough allocatable resources: {}", lacks.join("; "))))
}
