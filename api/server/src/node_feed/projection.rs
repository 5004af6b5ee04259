//! The kinds that every node follows, and the fields that it needs for its routes, probes, Services, DNS and policies.

use serde_json::Value;
use trireme_schema::json::Json;

const NODE_STATUS_FIELDS: [&str; 3] = ["addresses", "conditions", "daemonEndpoints"];
/// The taints that only repeat a Node's conditions.
const CONDITION_TAINT_PREFIX: &str = "node.kubernetes.io/";

pub struct FedKind {
    pub group: &'static str,
    pub plural: &'static str,
    /// Without it, every write of an object is sent.
    reduce: Option<fn(&mut Value)>,
}

pub static FED_KINDS: [FedKind; 7] = [
    FedKind { group: "", plural: "nodes", reduce: Some(reduce_node) },
    FedKind { group: "discovery.k8s.io", plural: "endpointslices", reduce: Some(reduce_slice) },
    FedKind { group: "", plural: "services", reduce: None },
    FedKind { group: "", plural: "namespaces", reduce: None },
    FedKind { group: "networking.k8s.io", plural: "networkpolicies", reduce: None },
    FedKind { group: "trireme.io", plural: "drills", reduce: None },
    FedKind { group: "trireme.io", plural: "evacuations", reduce: None },
];

impl FedKind {
    /// `segment` is `core/nodes`, for example.
    pub fn of_segment(segment: &str) -> Option<&'static Self> {
        let (group, plural) = segment.split_once('/')?;
        FED_KINDS.iter().find(|kind| kind.plural == plural && kind.group == if group == "core" { "" } else { group })
    }

    /// Nodes hear of a write only if it changes this.
    pub fn project(&self, mut object: Value) -> Value {
        object.remove_at("metadata.managedFields");
        if let Some(reduce) = self.reduce {
            for path in ["metadata.resourceVersion", "metadata.generation", "metadata.ownerReferences"] {
                object.remove_at(path);
            }
            reduce(&mut object);
        }
        object
    }
}

fn reduce_slice(slice: &mut Value) {
    slice.remove_at("metadata.annotations");
    for endpoint in slice.items_mut("endpoints") {
        endpoint.remove_at("targetRef");
    }
}

fn reduce_node(node: &mut Value) {
    keep_fields(node, "metadata.annotations", |name| name.starts_with("trireme.io/"));
    keep_fields(node, "status", |name| NODE_STATUS_FIELDS.contains(&name));
    keep_items(node, "status.conditions", |condition| condition["type"] == "Ready");
    for condition in node.items_mut("status.conditions") {
        *condition = serde_json::json!({ "type": "Ready", "status": condition["status"] });
    }
    keep_items(node, "spec.taints", |taint| !taint["key"].text().starts_with(CONDITION_TAINT_PREFIX));
}

/// Removes the map if nothing is left.
fn keep_fields(object: &mut Value, path: &str, is_kept: impl Fn(&str) -> bool) {
    let Some(Value::Object(mut fields)) = object.remove_at(path) else { return };
    fields.retain(|name, _| is_kept(name));
    if !fields.is_empty() {
        object.set(path, fields);
    }
}

/// Removes the list if nothing is left.
fn keep_items(object: &mut Value, path: &str, is_kept: impl Fn(&Value) -> bool) {
    let Some(Value::Array(mut items)) = object.remove_at(path) else { return };
    items.retain(is_kept);
    if !items.is_empty() {
        object.set(path, items);
    }
}
