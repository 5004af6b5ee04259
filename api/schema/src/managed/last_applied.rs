//! Lets users of kubectl switch between client-side and server-side apply. Client-side apply keeps its state in an annotation.

use serde_json::Value;

use super::{
    check::check,
    diff::Diff,
    element::go_json,
    set::{FieldSet, Fields},
    shape::Shape,
};
use crate::{json::Json, parse::parse_json, types::Type};

/// The manager of `kubectl apply --server-side`.
pub const MANAGER: &str = "kubectl";
const ANNOTATIONS: &str = "metadata.annotations";
const LAST_APPLIED: &str = "kubectl.kubernetes.io/last-applied-configuration";
const ANNOTATIONS_LIMIT_BYTES: usize = 256 * 1024;

/// The fields that still have the value from the last client-side apply. kubectl can take them without a conflict.
pub fn unchanged_fields(object_type: &Type, api_version: &str, live: &Value) -> Option<Fields> {
    let applied = parse_json(live.at(ANNOTATIONS)[LAST_APPLIED].text().as_bytes()).ok()?.value;
    if applied["apiVersion"] != api_version || check(object_type, &applied).and_then(|()| check(object_type, live)).is_err() {
        return None;
    }
    let shape = Shape::Object(object_type);
    let mut fields = shape.fields(&applied);
    let diff = Diff::between(shape, &applied, live);
    fields.subtract(&diff.changed);
    fields.subtract(&diff.removed);
    Some(fields)
}

/// Updates the annotation if the object has it. Drops it if it no longer fits.
pub fn refresh(object: &mut Value, configuration: &Value) {
    if object.at(ANNOTATIONS)[LAST_APPLIED].text().is_empty() {
        return;
    }
    let mut configuration = configuration.clone();
    remove_annotation(&mut configuration);
    object.set_entry(ANNOTATIONS, LAST_APPLIED, go_json(&configuration) + "\n");
    if object.at(ANNOTATIONS).entries().map(|(key, value)| key.len() + value.text().len()).sum::<usize>()
        > ANNOTATIONS_LIMIT_BYTES
    {
        remove_annotation(object);
    }
}

fn remove_annotation(object: &mut Value) {
    match object.at_mut(ANNOTATIONS) {
        Some(Value::Object(annotations)) => annotations.remove(LAST_APPLIED),
        _ => object.remove_at(ANNOTATIONS),
    };
}
