//! What a node needs to know of all other Nodes and of all EndpointSlices, for its routes, probes, Services and DNS.
//!
//! Every node lists and watches both kinds. With whole objects and every report of a status, that traffic would grow with the square
//! of the nodes. So a list or a watch can ask for outlines. Such a watch gets no event for a change that leaves the outline as it was.

use serde_json::Value;
use trireme_kinds::registry::Resource;
use trireme_schema::json::Json;

use crate::query::Query;

/// The parameter of such a request. Kubernetes and the releases do not know it, and send everything.
pub const OUTLINE: &str = "trireme.io/outline";

const NODE_STATUS_FIELDS: [&str; 3] = ["addresses", "conditions", "daemonEndpoints"];
/// The taints that only repeat a Node's conditions.
const CONDITION_TAINT_PREFIX: &str = "node.kubernetes.io/";

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Outline {
    /// What every node follows. The loss of a zone changes none of it in a Node.
    WithoutReadiness,
    /// For the few nodes that may answer for the address of a load balancer.
    WithReadiness,
}

impl Outline {
    /// Each contains the one before it.
    pub const ALL: [Self; 2] = [Self::WithoutReadiness, Self::WithReadiness];

    /// Whether all nodes get the same compressed list (`handle/shared_list.rs`).
    pub fn has_shared_list(self, resource: &Resource) -> bool {
        self == Self::WithoutReadiness && &*resource.plural == "nodes"
    }

    pub fn requested(query: &Query) -> Option<Self> {
        match query.get(OUTLINE) {
            Some("without-readiness") => Some(Self::WithoutReadiness),
            _ => query.flag(OUTLINE).then_some(Self::WithReadiness),
        }
    }
}

pub fn has_outline(resource: &Resource) -> bool {
    matches!((&*resource.group, &*resource.plural), ("", "nodes") | ("discovery.k8s.io", "endpointslices"))
}

pub fn outline(mut object: Value, wanted: Outline) -> Value {
    for path in ["metadata.managedFields", "metadata.generation", "metadata.ownerReferences"] {
        object.remove_at(path);
    }
    if object["kind"] == "Node" {
        outline_node(&mut object, wanted);
    } else {
        object.remove_at("metadata.annotations");
        for endpoint in object.items_mut("endpoints") {
            endpoint.remove_at("targetRef");
        }
    }
    object
}

fn outline_node(node: &mut Value, wanted: Outline) {
    keep_fields(node.place("status"), &NODE_STATUS_FIELDS);
    keep_items(node, "status.conditions", |condition| wanted == Outline::WithReadiness && condition["type"] == "Ready");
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
fn keep_items(object: &mut Value, path: &str, is_kept: impl Fn(&Value) -> bool) {
    let Some(Value::Array(mut items)) = object.remove_at(path) else { return };
    items.retain(is_kept);
    if !items.is_empty() {
        object.set(path, items);
    }
}

/// The smallest outline in which two versions of an object differ.
pub fn smallest_changed(before: Value, after: Value) -> Option<Outline> {
    let [before, after] = [before, after].map(|mut object| {
        object.remove_at("metadata.resourceVersion");
        outline(object, Outline::WithReadiness)
    });
    if before == after {
        return None;
    }
    let is_only_readiness = outline(before, Outline::WithoutReadiness) == outline(after, Outline::WithoutReadiness);
    Some(if is_only_readiness { Outline::WithReadiness } else { Outline::WithoutReadiness })
}
