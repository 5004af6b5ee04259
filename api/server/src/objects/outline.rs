//! What a node needs to know of all other Nodes and of all EndpointSlices, for its routes, probes, Services and DNS.
//!
//! Every node lists and watches both kinds. With whole objects and every report of a status, that traffic would grow with the square
//! of the nodes. So a list or a watch can ask for outlines. Such a watch gets no event for a change that leaves the outline as it was.

use serde_json::Value;
use trireme_kinds::registry::Resource;
use trireme_schema::json::Json;

/// The parameter of such a request. Kubernetes and the releases do not know it, and send everything.
pub const OUTLINE: &str = "trireme.io/outline";

const NODE_STATUS_FIELDS: [&str; 3] = ["addresses", "conditions", "daemonEndpoints"];
/// The taints that only repeat a Node's conditions.
const CONDITION_TAINT_PREFIX: &str = "node.kubernetes.io/";

pub fn has_outline(resource: &Resource) -> bool {
    matches!((&*resource.group, &*resource.plural), ("", "nodes") | ("discovery.k8s.io", "endpointslices"))
}

pub fn outline(mut object: Value) -> Value {
    for path in ["metadata.managedFields", "metadata.generation", "metadata.ownerReferences"] {
        object.remove_at(path);
    }
    if object["kind"] == "Node" {
        outline_node(&mut object);
    } else {
        object.remove_at("metadata.annotations");
        for endpoint in object.items_mut("endpoints") {
            endpoint.remove_at("targetRef");
        }
    }
    object
}

fn outline_node(node: &mut Value) {
    keep_fields(node.place("status"), &NODE_STATUS_FIELDS);
    keep_items(node, "status.conditions", |condition| condition["type"] == "Ready");
    for condition in node.items_mut("status.conditions") {
        keep_fields(condition, &["type", "status"]);
    }
    keep_items(node, "spec.taints", |taint| !taint["key"].text().starts_with(CONDITION_TAINT_PREFIX));
}

fn keep_fields(object: &mut Value, names: &[&str]) {
    if let Value::Object(fields) = object {
        fields.retain(|name, _| names.contains(&name.as_str()));
    }
}

/// Removes the list if nothing is left.
fn keep_items(object: &mut Value, path: &str, is_kept: fn(&Value) -> bool) {
    let Some(Value::Array(mut items)) = object.remove_at(path) else { return };
    items.retain(is_kept);
    if !items.is_empty() {
        object.set(path, items);
    }
}

pub fn have_same_outline(before: Value, after: Value) -> bool {
    let [before, after] = [before, after].map(|mut object| {
        object.remove_at("metadata.resourceVersion");
        outline(object)
    });
    before == after
}
