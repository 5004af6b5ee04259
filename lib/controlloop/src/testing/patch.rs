//! Merge patches and strategic merge patches, as far as the clients in tests use them.

use serde_json::{Value, json};

/// How a patch changes lists.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum PatchStrategy {
    /// A list replaces the existing one.
    Merge,
    /// Lists whose items have a `type`, such as conditions, are merged by type.
    Strategic,
}

/// Applies `change` to `target`, which is the content of `field`. Owner references with a `$patch` are removed by their UID.
pub fn patch(target: &mut Value, change: &Value, field: &str, strategy: PatchStrategy) {
    match (&mut *target, change) {
        (Value::Object(target), Value::Object(change)) => {
            for (name, value) in change {
                if value.is_null() {
                    target.remove(name);
                } else if let Some(list) = name.strip_prefix("$deleteFromPrimitiveList/") {
                    if let (Some(Value::Array(items)), Value::Array(removed)) = (target.get_mut(list), value) {
                        items.retain(|item| !removed.contains(item));
                    }
                } else {
                    patch(target.entry(name.clone()).or_insert(Value::Null), value, name, strategy);
                }
            }
        }
        (target, Value::Array(items)) if field == "ownerReferences" && items.iter().any(|item| item["$patch"] == "delete") => {
            let removed: Vec<&Value> = items.iter().map(|item| &item["uid"]).collect();
            if let Some(list) = target.as_array_mut() {
                list.retain(|item| !removed.contains(&&item["uid"]));
            }
        }
        (Value::Array(target), Value::Array(items))
            if strategy == PatchStrategy::Strategic && items.iter().all(|item| item["type"].is_string()) =>
        {
            for item in items {
                if item["$patch"] == "delete" {
                    target.retain(|existing| existing["type"] != item["type"]);
                    continue;
                }
                match target.iter_mut().find(|existing| existing["type"] == item["type"]) {
                    Some(existing) => patch(existing, item, field, strategy),
                    None => target.push(item.clone()),
                }
            }
        }
        // Items with `$patch: replace` are left out: the list is replaced anyway.
        (target, Value::Array(items)) => *target = items.iter().filter(|item| item["$patch"].is_null()).cloned().collect(),
        (target, Value::Object(fields)) => {
            *target = json!({});
            patch(target, &Value::Object(fields.clone()), field, strategy);
        }
        (target, change) => *target = change.clone(),
    }
}
