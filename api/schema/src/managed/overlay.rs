//! Merges the apply configuration of a mutating admission policy into an object. No field changes its owner, and none is removed.

use serde_json::Value;

use super::{
    check::{TypeMismatches, check},
    merge::merge,
    shape::Shape,
};
use crate::{json::Json, types::Type};

/// Why an apply configuration cannot be merged into an object.
#[derive(Debug, thiserror::Error)]
pub enum OverlayError {
    #[error("failed to convert patch object to typed object: {0}")]
    Mismatch(TypeMismatches),
    /// The configuration would replace a whole list, map or struct.
    #[error("invalid ApplyConfiguration: may not mutate atomic arrays, maps or structs: {}", .paths.join(", "))]
    Atomic { paths: Vec<String> },
}

/// Returns a copy of the object with the configuration merged into it.
pub fn overlay(object_type: &Type, object: &Value, configuration: &Value) -> Result<Value, OverlayError> {
    check(object_type, configuration).map_err(OverlayError::Mismatch)?;
    let mut atomic_paths = Vec::new();
    find_atomic(Shape::Object(object_type), configuration, "", &mut atomic_paths);
    if !atomic_paths.is_empty() {
        return Err(OverlayError::Atomic { paths: atomic_paths });
    }
    let mut merged = object.clone();
    merge(Shape::Object(object_type), &mut merged, configuration);
    Ok(merged)
}

/// As in Kubernetes, it follows the fields of structs and the items of lists, but not the entries of maps.
fn find_atomic(shape: Shape, value: &Value, path: &str, found: &mut Vec<String>) {
    match shape {
        Shape::Atomic if value.is_object() || value.is_array() => found.push(path.to_owned()),
        Shape::Atomic => {}
        Shape::Object(parent) => {
            for (name, child) in value.entries().filter(|(name, _)| parent.field(name).is_some()) {
                find_atomic(Shape::of_child(parent, name), child, &format!("{path}.{name}"), found);
            }
        }
        Shape::Items(list) => {
            for (position, item) in value.items().iter().enumerate() {
                find_atomic(Shape::of(&list.item), item, &format!("{path}[{position}]"), found);
            }
        }
    }
}
