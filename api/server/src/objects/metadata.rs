//! Reads and sets the fields of `metadata`.

use jiff::{SignedDuration, Timestamp};
use serde_json::{Map, Value, json};
use trireme_schema::json::time_text;
use uuid::Uuid;

/// The metadata of an object. If it is no JSON object, it is replaced by an empty one.
pub fn fields_mut(object: &mut Value) -> &mut Map<String, Value> {
    if !object.is_object() {
        *object = json!({});
    }
    let metadata = &mut object["metadata"];
    if !metadata.is_object() {
        *metadata = json!({});
    }
    match metadata {
        Value::Object(fields) => fields,
        _ => unreachable!("it was made an object above"),
    }
}

pub fn text<'a>(object: &'a Value, field: &str) -> &'a str {
    object.get("metadata").and_then(|metadata| metadata.get(field)).and_then(Value::as_str).unwrap_or_default()
}

pub fn name(object: &Value) -> &str {
    text(object, "name")
}

pub fn finalizers(object: &Value) -> Vec<&str> {
    let list = object.pointer("/metadata/finalizers").and_then(Value::as_array);
    list.map(|list| list.iter().filter_map(Value::as_str).collect()).unwrap_or_default()
}

pub fn set_finalizers(object: &mut Value, finalizers: Vec<String>) {
    let metadata = fields_mut(object);
    if finalizers.is_empty() {
        metadata.remove("finalizers");
    } else {
        metadata.insert("finalizers".to_owned(), json!(finalizers));
    }
}

pub fn is_being_deleted(object: &Value) -> bool {
    !text(object, "deletionTimestamp").is_empty()
}

pub fn deletion_grace_seconds(object: &Value) -> Option<i64> {
    object.pointer("/metadata/deletionGracePeriodSeconds").and_then(Value::as_i64)
}

/// Sets the server's fields in the metadata of a new object, and removes fields that a client may not set.
pub fn fill_new(object: &mut Value, namespace: Option<&str>, name: &str, uid: Uuid, now: Timestamp) {
    place_new(object, namespace, name);
    let metadata = fields_mut(object);
    metadata.insert("uid".to_owned(), json!(uid.to_string()));
    metadata.insert("creationTimestamp".to_owned(), json!(time_text(now)));
}

/// [`fill_new`] without the UID and the time.
pub fn place_new(object: &mut Value, namespace: Option<&str>, name: &str) {
    let metadata = fields_mut(object);
    for field in ["deletionTimestamp", "deletionGracePeriodSeconds", "selfLink", "resourceVersion"] {
        metadata.remove(field);
    }
    metadata.insert("name".to_owned(), json!(name));
    match namespace {
        Some(namespace) => metadata.insert("namespace".to_owned(), json!(namespace)),
        None => metadata.remove("namespace"),
    };
}

/// Copies from the old object the fields that an update cannot change or may leave out.
pub fn carry_over(new: &mut Value, old: &Value) {
    let empty = Map::new();
    let old = old.get("metadata").and_then(Value::as_object).unwrap_or(&empty);
    let metadata = fields_mut(new);
    metadata.remove("selfLink");
    // An update cannot cancel or move a deletion. Validation refuses one that begins it.
    let deletion = ["deletionTimestamp", "deletionGracePeriodSeconds"].into_iter().filter(|field| old.contains_key(*field));
    for field in deletion.chain(["creationTimestamp", "generation", "resourceVersion", "generateName"]) {
        match old.get(field) {
            Some(value) => metadata.insert(field.to_owned(), value.clone()),
            None => metadata.remove(field),
        };
    }
    // Validation refuses any other value than the old one.
    for field in ["uid", "name", "namespace"] {
        let is_missing = metadata.get(field).is_none_or(|value| value.is_null() || value == "");
        if is_missing && let Some(value) = old.get(field) {
            metadata.insert(field.to_owned(), value.clone());
        }
    }
}

/// Marks an object as being deleted, `grace_seconds` from now.
pub fn mark_deleted(object: &mut Value, now: Timestamp, grace_seconds: i64) {
    let grace_seconds = grace_seconds.max(0);
    let at = now.checked_add(SignedDuration::from_secs(grace_seconds)).unwrap_or(Timestamp::MAX);
    let metadata = fields_mut(object);
    metadata.insert("deletionTimestamp".to_owned(), json!(time_text(at)));
    metadata.insert("deletionGracePeriodSeconds".to_owned(), json!(grace_seconds));
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_update_keeps_the_fields_of_the_server() {
        let old = json!({ "metadata": { "name": "a", "uid": "1", "creationTimestamp": "t", "generation": 3, "resourceVersion": "9",
            "deletionTimestamp": "d" } });
        let mut new = json!({ "metadata": {
            "labels": { "x": "y" }, "uid": "", "creationTimestamp": null, "generation": 99, "deletionTimestamp": "z",
        } });
        carry_over(&mut new, &old);
        let expected = json!({ "metadata": {
            "name": "a", "uid": "1", "creationTimestamp": "t", "generation": 3, "resourceVersion": "9",
            "deletionTimestamp": "d", "labels": { "x": "y" },
        } });
        assert_eq!(new, expected);
    }

    #[test]
    fn metadata_of_the_wrong_shape_is_replaced() {
        let mut object = json!({ "metadata": "x" });
        fill_new(&mut object, Some("n"), "a", Uuid::nil(), Timestamp::UNIX_EPOCH);
        assert_eq!(object["metadata"]["namespace"], "n");
        assert_eq!(object["metadata"]["creationTimestamp"], "1970-01-01T00:00:00Z");
    }
}
