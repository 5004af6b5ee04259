//! The fields of its own Node that a node may not set, because they attract pods or traffic.

use std::collections::BTreeSet;

use serde_json::Value;
use trireme_primitives::node_labels;
use trireme_schema::json::Json;

pub fn refusal(node: &str, old: Option<&Value>, new: &Value) -> Option<String> {
    let before = old.unwrap_or(&Value::Null);
    let differs = |path| before.at(path) != new.at(path);
    let has_new_config = differs("spec.configSource") && new.has("spec.configSource");
    let labels = forbidden_labels(before.at("metadata.labels"), new.at("metadata.labels"));
    let action = match old {
        // Other nodes route the traffic for this range to the node that has it. Kubelets never set it.
        _ if differs("spec.podCIDR") || differs("spec.podCIDRs") => "choose its pod CIDR",
        None if has_new_config => "create pods with a non-nil configSource",
        None if !labels.is_empty() => &format!("set the following labels: {labels}"),
        Some(_) if has_new_config => "update configSource to a new non-nil configSource",
        Some(_) if differs("spec.taints") => "modify taints",
        // With an owner, the garbage collector could delete the Node, and the node could register again without its taints.
        _ if differs("metadata.ownerReferences") => "modify ownerReferences",
        Some(_) if !labels.is_empty() => return Some(format!("is not allowed to modify labels: {labels}")),
        _ => return None,
    };
    Some(format!("node \"{node}\" is not allowed to {action}"))
}

/// The changed labels that a node may not set itself, separated by commas.
fn forbidden_labels(old: &Value, new: &Value) -> String {
    let keys: BTreeSet<&str> = old.entries().chain(new.entries()).map(|(key, _)| key.as_str()).collect();
    let changed = keys.into_iter().filter(|key| old.get(key) != new.get(key) && !node_labels::is_settable_by_node(key));
    changed.collect::<Vec<_>>().join(", ")
}
