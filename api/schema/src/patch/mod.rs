//! Patches of objects: JSON patch (RFC 6902), JSON merge patch (RFC 7396) and Kubernetes' strategic merge patch.

mod json;
mod pointer;
mod strategic;

pub use json::{OPERATIONS_LIMIT, json_patch};
use serde_json::Value;
pub use strategic::strategic_merge_patch;

#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum PatchError {
    /// The patch is malformed (400 BadRequest).
    #[error("{0}")]
    Decode(String),
    /// The patch cannot be applied to the object (422 Invalid).
    #[error("{0}")]
    Apply(String),
    /// An operation `test` has found another value at this path (422 Invalid).
    #[error("testing value {0} failed: test failed")]
    Test(String),
    /// The patch has too many operations (413 RequestEntityTooLarge).
    #[error("The allowed maximum operations in a JSON patch is {OPERATIONS_LIMIT}, got {0}")]
    TooManyOperations(usize),
}

/// Applies a merge patch: null removes a field, objects are merged, and any other value replaces the old one.
pub fn merge_patch(current: &Value, patch: &Value) -> Result<Value, PatchError> {
    if !patch.is_object() {
        return Err(PatchError::Decode("error decoding patch: a merge patch must be a JSON object".to_owned()));
    }
    let mut object = current.clone();
    merge(&mut object, patch);
    Ok(object)
}

fn merge(current: &mut Value, patch: &Value) {
    match (current, patch) {
        (Value::Object(fields), Value::Object(changes)) => {
            for (key, change) in changes {
                if change.is_null() {
                    fields.remove(key);
                } else {
                    merge(fields.entry(key).or_insert(Value::Null), change);
                }
            }
        }
        (current @ Value::Object(_), _) => current.clone_from(patch),
        (current, _) => *current = without_null_fields(patch),
    }
}

/// Unlike RFC 7396, Kubernetes also removes them from the objects in lists.
fn without_null_fields(value: &Value) -> Value {
    match value {
        Value::Array(items) => items.iter().map(without_null_fields).collect(),
        Value::Object(fields) => {
            let kept = fields.iter().filter(|(_, field)| !field.is_null());
            kept.map(|(key, field)| (key.clone(), without_null_fields(field))).collect()
        }
        scalar => scalar.clone(),
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use serde_json::json;

    use super::*;

    /// Small JSON objects. Only those for patches contain `null`.
    fn object(leaf: BoxedStrategy<Value>) -> impl Strategy<Value = Value> {
        let value = leaf.prop_recursive(3, 16, 3, |inner| {
            prop_oneof![
                proptest::collection::vec(inner.clone(), 0..3).prop_map(Value::from),
                proptest::collection::btree_map("[a-c]", inner, 0..3).prop_map(|map| json!(map)),
            ]
        });
        proptest::collection::btree_map("[a-c]", value, 0..3).prop_map(|map| json!(map))
    }

    fn leaf() -> BoxedStrategy<Value> {
        prop_oneof![any::<bool>().prop_map(Value::from), (0..3).prop_map(Value::from)].boxed()
    }

    /// The merge patch that changes `from` to `to`.
    fn difference(from: &Value, to: &Value) -> Value {
        let (Some(before), Some(after)) = (from.as_object(), to.as_object()) else { return to.clone() };
        let mut patch = serde_json::Map::new();
        for key in before.keys().filter(|key| !after.contains_key(*key)) {
            patch.insert(key.clone(), Value::Null);
        }
        for (key, value) in after {
            match before.get(key) {
                Some(old) if old == value => {}
                Some(old) if old.is_object() && value.is_object() => {
                    patch.insert(key.clone(), difference(old, value));
                }
                _ => {
                    patch.insert(key.clone(), value.clone());
                }
            }
        }
        Value::Object(patch)
    }

    #[test]
    fn a_merge_patch_removes_null_fields_from_the_items_of_lists() {
        assert_eq!(merge_patch(&json!({}), &json!({ "a": [{ "b": null }, null] })), Ok(json!({ "a": [{}, null] })));
    }

    proptest! {
        #[test]
        fn a_merge_patch_is_idempotent(
            current in object(leaf()),
            patch in object(prop_oneof![3 => leaf(), 1 => Just(Value::Null)].boxed()),
        ) {
            // A list that replaces an object keeps its null fields, until it replaces itself.
            let once = merge_patch(&merge_patch(&current, &patch).unwrap(), &patch).unwrap();
            prop_assert_eq!(merge_patch(&once, &patch).unwrap(), once);
        }

        #[test]
        fn the_difference_between_two_objects_is_a_valid_patch(from in object(leaf()), to in object(leaf())) {
            prop_assert_eq!(merge_patch(&from, &difference(&from, &to)).unwrap(), to);
        }
    }
}
