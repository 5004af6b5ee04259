//! JSON patch, with the error messages of the library in Kubernetes.

use json_patch::{AddOperation, PatchErrorKind, PatchOperation, ReplaceOperation};
use serde_json::Value;

use super::PatchError;
use crate::parse::{DEPTH_LIMIT, NESTED_LIMIT, SIZE_LIMIT_BYTES, count_nested};

/// The maximum number of operations in a patch, as in kube-apiserver.
pub const OPERATIONS_LIMIT: usize = 10_000;

/// The limit for the data that all `copy` operations of a patch add, as in kube-apiserver. Without this limit, a few
/// copies of copies would fill the memory.
const COPIED_LIMIT_BYTES: usize = SIZE_LIMIT_BYTES;

/// How many values a patch may shift or visit. A new first item shifts the whole list, and the depth check visits all parts of a
/// moved value. Without this limit, ten thousand short operations on a long list would take minutes.
const VISITED_VALUES_LIMIT: usize = 50_000_000;

/// Applies the operations in order. If one fails, the whole patch fails.
pub fn json_patch(current: &Value, patch: &Value) -> Result<Value, PatchError> {
    let Some(listed) = patch.as_array() else {
        return Err(PatchError::Decode("error decoding patch: a JSON patch must be a list of operations".to_owned()));
    };
    if listed.len() > OPERATIONS_LIMIT {
        return Err(PatchError::TooManyOperations(listed.len()));
    }
    let mut object = current.clone();
    let mut copied_bytes = 0;
    let mut copied_nested = 0;
    let mut visits_left = VISITED_VALUES_LIMIT;
    for operation in listed {
        let Some(operation) = as_in_kubernetes(&object, decode(operation)?) else { continue };
        if let PatchOperation::Copy(copy) = &operation {
            copied_bytes += object.pointer(copy.from.as_str()).map_or(0, |value| value.to_string().len());
            if copied_bytes > COPIED_LIMIT_BYTES {
                let why = "Unable to complete the copy, the accumulated size increase of copy is";
                return Err(PatchError::Apply(format!("{why} {copied_bytes}, exceeding the limit {COPIED_LIMIT_BYTES}")));
            }
            copied_nested += object.pointer(copy.from.as_str()).map_or(0, count_nested);
            if copied_nested > NESTED_LIMIT {
                return Err(PatchError::Apply(format!("the operations copy more than {NESTED_LIMIT} lists and maps")));
            }
        }
        check_depth(&object, &operation, &mut visits_left)?;
        count_shifted(&object, &operation, &mut visits_left)?;
        // Applied one at a time, so that the error message can name the operation.
        json_patch::patch_unsafe(&mut object, std::slice::from_ref(&operation)).map_err(|error| match &operation {
            PatchOperation::Test(test) if parent_of(&object, &operation).is_some() => PatchError::Test(test.path.to_string()),
            _ => PatchError::Apply(describe(&operation, parent_of(&object, &operation), &error.kind)),
        })?;
    }
    Ok(object)
}

fn parent_of<'a>(object: &'a Value, operation: &PatchOperation) -> Option<&'a Value> {
    object.pointer(operation.path().parent().map_or("", |parent| parent.as_str()))
}

/// Kubernetes' library takes a missing field of an object for null, and webhooks rely on that: it can be replaced and tested.
/// `None` for a test that passes for this reason.
fn as_in_kubernetes(object: &Value, operation: PatchOperation) -> Option<PatchOperation> {
    let is_missing =
        parent_of(object, &operation).is_some_and(Value::is_object) && object.pointer(operation.path().as_str()).is_none();
    match operation {
        PatchOperation::Replace(ReplaceOperation { path, value }) if is_missing => {
            Some(PatchOperation::Add(AddOperation { path, value }))
        }
        PatchOperation::Test(test) if is_missing && test.value.is_null() => None,
        other => Some(other),
    }
}

/// Refuses an operation whose result would nest deeper than a body may. Many shallow operations together could nest without a
/// limit, and a value that is too deep overflows the stack even when it is dropped.
fn check_depth(object: &Value, operation: &PatchOperation, visits_left: &mut usize) -> Result<(), PatchError> {
    let moved = |from: &str| object.pointer(from);
    let (path, value) = match operation {
        PatchOperation::Add(add) => (&add.path, Some(&add.value)),
        PatchOperation::Replace(replace) => (&replace.path, Some(&replace.value)),
        PatchOperation::Move(step) => (&step.path, moved(step.from.as_str())),
        PatchOperation::Copy(copy) => (&copy.path, moved(copy.from.as_str())),
        PatchOperation::Remove(_) | PatchOperation::Test(_) => return Ok(()),
    };
    let room = DEPTH_LIMIT.checked_sub(path.count());
    let fits = room.is_some_and(|room| value.is_none_or(|value| fits(value, room, visits_left)));
    if *visits_left == 0 {
        return Err(too_many_visits());
    }
    if fits {
        return Ok(());
    }
    Err(PatchError::Apply(format!("{} nests deeper than {DEPTH_LIMIT} levels", path.as_str().get(..80).unwrap_or(path.as_str()))))
}

/// Whether a value has at most `room` levels of lists and maps.
fn fits(value: &Value, room: usize, visits_left: &mut usize) -> bool {
    *visits_left = visits_left.saturating_sub(1);
    match value {
        _ if *visits_left == 0 => false,
        Value::Array(items) => room > 0 && items.iter().all(|item| fits(item, room - 1, visits_left)),
        Value::Object(fields) => room > 0 && fields.values().all(|field| fits(field, room - 1, visits_left)),
        _ => true,
    }
}

/// Counts the list items that an operation shifts when it inserts or removes one.
fn count_shifted(object: &Value, operation: &PatchOperation, visits_left: &mut usize) -> Result<(), PatchError> {
    let from = match operation {
        PatchOperation::Move(step) => Some(&*step.from),
        _ => None,
    };
    for path in [operation.path()].into_iter().chain(from) {
        let list = path.parent().and_then(|parent| object.pointer(parent.as_str())).and_then(Value::as_array);
        let at = path.last().and_then(|token| token.decoded().parse::<usize>().ok());
        if let (Some(list), Some(at)) = (list, at) {
            *visits_left = visits_left.saturating_sub(list.len().saturating_sub(at));
        }
    }
    if *visits_left == 0 { Err(too_many_visits()) } else { Ok(()) }
}

fn too_many_visits() -> PatchError {
    PatchError::Apply(format!("the operations shift or move more than {VISITED_VALUES_LIMIT} values"))
}

fn decode(operation: &Value) -> Result<PatchOperation, PatchError> {
    let name = operation.get("op").and_then(Value::as_str).unwrap_or_default();
    if !["add", "remove", "replace", "move", "copy", "test"].contains(&name) {
        return Err(PatchError::Apply(format!("Unexpected kind: {}", if name.is_empty() { "unknown" } else { name })));
    }
    let mut operation = operation.clone();
    if let (true, Some(fields)) = (matches!(name, "add" | "replace" | "test"), operation.as_object_mut()) {
        fields.entry("value").or_insert(Value::Null);
    }
    serde_json::from_value(operation).map_err(|error| PatchError::Decode(format!("error decoding patch: {error}")))
}

fn describe(operation: &PatchOperation, parent: Option<&Value>, kind: &PatchErrorKind) -> String {
    let path = operation.path();
    match (operation, kind) {
        (PatchOperation::Test(_), _) => format!("test operation does not apply: is missing path: {path}: missing value"),
        (PatchOperation::Add(_), _) => format!("add operation does not apply: doc is missing path: \"{path}\": missing value"),
        (PatchOperation::Remove(_), _) => {
            let key = path.last().map(|token| token.decoded().into_owned()).unwrap_or_default();
            match parent {
                Some(Value::Object(_)) => {
                    format!("error in remove for path: '{path}': Unable to remove nonexistent key: {key}: missing value")
                }
                Some(Value::Array(_)) => {
                    format!("error in remove for path: '{path}': Unable to access invalid index: {key}: invalid index referenced")
                }
                _ => format!("remove operation does not apply: doc is missing path: \"{path}\": missing value"),
            }
        }
        (PatchOperation::Replace(_), _) => {
            format!("replace operation does not apply: doc is missing path: {path}: missing value")
        }
        (PatchOperation::Move(_), PatchErrorKind::CannotMoveInsideItself) => format!("move operation does not apply: {kind}"),
        (PatchOperation::Move(operation), _) => {
            format!("move operation does not apply: doc is missing from path: {}: missing value", operation.from)
        }
        (PatchOperation::Copy(operation), _) => {
            format!("copy operation does not apply: doc is missing from path: {}: missing value", operation.from)
        }
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn nested(levels: usize) -> Value {
        (0..levels).fold(json!(1), |inner, _| json!({ "a": inner }))
    }

    #[test]
    fn the_nesting_depth_is_limited() {
        let deep = |levels: usize| "/a".repeat(levels);
        let refused = |current: &Value, operations: Value| {
            let error = json_patch(current, &operations).map(|_| ()).unwrap_err().to_string();
            assert!(error.contains("nests deeper than 100 levels"), "{error}");
        };
        // The maximum depth of a body, and one level more.
        let fitting = json_patch(&nested(50), &json!([{ "op": "add", "path": deep(50), "value": nested(50) }]));
        assert_eq!(fitting, Ok(nested(100)));
        refused(&nested(50), json!([{ "op": "add", "path": deep(50), "value": nested(51) }]));
        refused(&nested(50), json!([{ "op": "replace", "path": deep(50), "value": nested(51) }]));
        let pair = json!({ "a": nested(60), "b": nested(60) });
        let step = deep(45);
        refused(&pair, json!([{ "op": "copy", "from": "/b", "path": step }]));
        refused(&pair, json!([{ "op": "move", "from": "/b", "path": step }]));
        // A thousand operations that each add one level.
        let steps: Vec<Value> = (1..1000).map(|level| json!({ "op": "add", "path": deep(level), "value": {} })).collect();
        refused(&json!({}), json!(steps));
        let wrapped: Vec<Value> = (0..1000)
            .flat_map(|_| {
                [
                    json!({ "op": "add", "path": "/x", "value": {} }),
                    json!({ "op": "move", "from": "/a", "path": "/x/a" }),
                    json!({ "op": "move", "from": "/x", "path": "/a" }),
                ]
            })
            .collect();
        refused(&json!({ "a": {} }), json!(wrapped));
    }

    #[test]
    fn operations() {
        let cases = [
            (json!({}), json!([{ "op": "add", "path": "/a", "value": 1 }]), Ok(json!({ "a": 1 }))),
            (json!({ "a": [1] }), json!([{ "op": "add", "path": "/a/-", "value": 2 }]), Ok(json!({ "a": [1, 2] }))),
            (json!({ "a": [1] }), json!([{ "op": "add", "path": "/a/0", "value": 2 }]), Ok(json!({ "a": [2, 1] }))),
            (json!({ "a/b": 1 }), json!([{ "op": "remove", "path": "/a~1b" }]), Ok(json!({}))),
            (json!({ "a": 1 }), json!([{ "op": "move", "from": "/a", "path": "/b" }]), Ok(json!({ "b": 1 }))),
            (json!({ "a": 1 }), json!([{ "op": "copy", "from": "/a", "path": "/b" }]), Ok(json!({ "a": 1, "b": 1 }))),
            (json!({ "a": 1 }), json!([{ "op": "replace", "path": "/a" }]), Ok(json!({ "a": null }))),
            (json!({ "a": 1 }), json!([{ "op": "test", "path": "/a", "value": 1 }]), Ok(json!({ "a": 1 }))),
            (json!({ "a": 1 }), json!([{ "op": "test", "path": "/a", "value": 2 }]), Err("testing value /a failed: test failed")),
            (
                json!({}),
                json!([{ "op": "add", "path": "/x", "value": 1 }, { "op": "add", "path": "/a/b", "value": 1 }]),
                Err("add operation does not apply: doc is missing path: \"/a/b\": missing value"),
            ),
            (json!({}), json!([{ "op": "replace", "path": "/a", "value": 1 }]), Ok(json!({ "a": 1 }))),
            (json!({}), json!([{ "op": "test", "path": "/a", "value": null }]), Ok(json!({}))),
            (
                json!({}),
                json!([{ "op": "replace", "path": "/a/b", "value": 1 }]),
                Err("replace operation does not apply: doc is missing path: /a/b: missing value"),
            ),
            (
                json!({}),
                json!([{ "op": "remove", "path": "/a" }]),
                Err("error in remove for path: '/a': Unable to remove nonexistent key: a: missing value"),
            ),
            (
                json!({}),
                json!([{ "op": "remove", "path": "/a/b" }]),
                Err("remove operation does not apply: doc is missing path: \"/a/b\": missing value"),
            ),
            (
                json!([]),
                json!([{ "op": "remove", "path": "/0" }]),
                Err("error in remove for path: '/0': Unable to access invalid index: 0: invalid index referenced"),
            ),
            (json!({}), json!([{ "op": "jump", "path": "/a" }]), Err("Unexpected kind: jump")),
        ];
        for (current, patch, expected) in cases {
            let result = json_patch(&current, &patch).map_err(|error| error.to_string());
            assert_eq!(result, expected.map_err(str::to_owned), "{patch}");
        }
        assert!(matches!(json_patch(&json!({}), &json!({})), Err(PatchError::Decode(_))));
        assert!(matches!(json_patch(&json!({}), &json!([{ "op": "remove", "path": "a" }])), Err(PatchError::Decode(_))));
        let doubling: Vec<Value> = (0..60).map(|_| json!({ "op": "copy", "from": "/a", "path": "/a/-" })).collect();
        let error = json_patch(&json!({ "a": ["x".repeat(1000)] }), &json!(doubling)).unwrap_err();
        assert!(error.to_string().contains("exceeding the limit 3145728"), "{error}");
        let many = vec![json!({ "op": "test", "path": "" }); OPERATIONS_LIMIT + 1];
        assert_eq!(json_patch(&json!({}), &json!(many)), Err(PatchError::TooManyOperations(OPERATIONS_LIMIT + 1)));
    }

    #[test]
    fn copies_of_short_maps_cannot_fill_the_memory() {
        let doubling = vec![json!({ "op": "copy", "from": "/a", "path": "/a/-" }); 16];
        let refused = json_patch(&json!({ "a": [{ "": { "": {} } }] }), &doubling.into()).unwrap_err();
        assert!(refused.to_string().contains("lists and maps"));
    }
}
