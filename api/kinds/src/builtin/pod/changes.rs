//! Compares the parts of specs that an update may not change.

use serde_json::Value;
use trireme_primitives::{field_paths::shortened, quantity::Quantity};
use trireme_schema::json::Json;

const SHOWN_FIELDS_LIMIT: usize = 20;
const SHOWN_VALUE_LIMIT_BYTES: usize = 1024;

/// Equality, except that `1Ki` and `1024` are the same amount.
pub fn is_same(new: &Value, old: &Value) -> bool {
    describe(new, old).is_none()
}

/// The first fields of a spec that differ, with a line for each old and each new value.
pub fn describe(new: &Value, old: &Value) -> Option<String> {
    let mut lines = Vec::new();
    collect(&mut vec!["spec".to_owned()], new, old, &mut lines);
    (!lines.is_empty()).then(|| lines.join("\n"))
}

fn collect(path: &mut Vec<String>, new: &Value, old: &Value, lines: &mut Vec<String>) {
    if lines.len() == SHOWN_FIELDS_LIMIT || new == old {
        return;
    }
    let mut descend = |step: String, new: &Value, old: &Value| {
        path.push(step);
        collect(path, new, old, lines);
        path.pop();
    };
    match (new, old) {
        (Value::Object(fields), Value::Object(old_fields)) => {
            let names = fields.keys().chain(old_fields.keys().filter(|name| !fields.contains_key(*name)));
            for name in names {
                descend(format!(".{}", shortened(name, SHOWN_VALUE_LIMIT_BYTES)), &new[name], &old[name]);
            }
        }
        (Value::Array(new), Value::Array(old)) if new.len() == old.len() => {
            for (position, (new, old)) in new.iter().zip(old).enumerate() {
                descend(format!("[{position}]"), new, old);
            }
        }
        _ if is_quantity(path) && Quantity::parse(new.text()).is_ok_and(|new| Quantity::parse(old.text()) == Ok(new)) => {}
        _ => {
            let [old, new] = [old, new].map(|value| shortened(&value.to_string(), SHOWN_VALUE_LIMIT_BYTES).to_owned());
            lines.push(format!("-  {path}: {old}\n+  {path}: {new}", path = path.concat()));
        }
    }
}

fn is_quantity(path: &[String]) -> bool {
    let [.., parent, name] = path else { return false };
    matches!((parent.as_str(), name.as_str()), (".limits" | ".requests" | ".overhead", _) | (".emptyDir", ".sizeLimit"))
}

/// Copies a field of each container and init container from the one at the same position in another spec.
pub fn copy_container_field(spec: &mut Value, source: &Value, field: &str) {
    for list in ["containers", "initContainers"] {
        for (container, source) in spec.items_mut(list).iter_mut().zip(source[list].items()) {
            container.copy_from(source, field);
        }
    }
}

/// Copies the node affinity from another spec. It leaves no difference between an empty and a missing `affinity`.
pub fn copy_node_affinity(spec: &mut Value, source: &Value) {
    spec.copy_from(source, "affinity.nodeAffinity");
    if spec["affinity"].is_zero() && source["affinity"].is_zero() {
        spec.copy_from(source, "affinity");
    }
}
