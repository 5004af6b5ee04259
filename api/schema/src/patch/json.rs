//! JSON patch, with the behaviour and the error messages of the library in Kubernetes.

use serde_json::Value;

use super::{
    PatchError,
    pointer::{self, PointerError, locate},
};
use crate::{
    json::Json,
    parse::{DEPTH_LIMIT, NESTED_LIMIT, SIZE_LIMIT_BYTES, count_nested},
};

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
    if !patch.is_null() && !patch.as_array().is_some_and(|listed| listed.iter().all(|it| it.is_object() || it.is_null())) {
        return Err(PatchError::Decode("error decoding patch: a JSON patch must be a list of operations".to_owned()));
    }
    if patch.items().len() > OPERATIONS_LIMIT {
        return Err(PatchError::TooManyOperations(patch.items().len()));
    }
    let mut patching = Patching { object: current.clone(), budget: Budget::default() };
    for operation in patch.items() {
        patching.apply(operation)?;
    }
    Ok(patching.object)
}

struct Patching {
    object: Value,
    budget: Budget,
}

impl Patching {
    fn apply(&mut self, operation: &Value) -> Result<(), PatchError> {
        let name = operation["op"].as_str().unwrap_or("unknown");
        let value = &operation["value"];
        match name {
            "add" => self.add(name, pointer_field(operation, name, "path")?, value.clone()),
            "remove" => self.remove(name, pointer_field(operation, name, "path")?).map(drop),
            "replace" => self.replace(pointer_field(operation, name, "path")?, value),
            "move" => {
                let moved = self.remove(name, pointer_field(operation, name, "from")?)?;
                self.add(name, pointer_field(operation, name, "path")?, moved)
            }
            "copy" => {
                let copied = self.copy(pointer_field(operation, name, "from")?)?;
                self.add(name, pointer_field(operation, name, "path")?, copied)
            }
            "test" => self.test(pointer_field(operation, name, "path")?, value),
            _ => Err(PatchError::Apply(format!("Unexpected kind: {name}"))),
        }
    }

    fn add(&mut self, operation: &str, path: &str, value: Value) -> Result<(), PatchError> {
        self.budget.check_depth(path, &value)?;
        let location = locate(&mut self.object, path).ok_or_else(|| match operation {
            "add" => missing(operation, &format!("doc is missing path: \"{path}\"")),
            _ => missing(operation, &format!("doc is missing destination path: {path}")),
        })?;
        self.budget.visit(location.items_behind())?;
        location.add(value).map_err(|why| failed(operation, path, &why))
    }

    fn remove(&mut self, operation: &str, path: &str) -> Result<Value, PatchError> {
        let location = locate(&mut self.object, path).ok_or_else(|| match operation {
            "remove" => missing(operation, &format!("doc is missing path: \"{path}\"")),
            _ => missing(operation, &format!("doc is missing from path: {path}")),
        })?;
        self.budget.visit(location.items_behind())?;
        location.remove().map_err(|why| failed(operation, path, &why))
    }

    fn replace(&mut self, path: &str, value: &Value) -> Result<(), PatchError> {
        self.budget.check_depth(path, value)?;
        if path.is_empty() {
            if !value.is_object() && !value.is_array() {
                return Err(PatchError::Apply("replace operation value must be object or array".to_owned()));
            }
            self.object.clone_from(value);
            return Ok(());
        }
        let location =
            locate(&mut self.object, path).ok_or_else(|| missing("replace", &format!("doc is missing path: {path}")))?;
        location.replace(value.clone()).map_err(|_| missing("replace", &format!("doc is missing key: {path}")))
    }

    fn copy(&mut self, from: &str) -> Result<Value, PatchError> {
        let location =
            locate(&mut self.object, from).ok_or_else(|| missing("copy", &format!("doc is missing from path: {from}")))?;
        let value = location.get().map_err(|why| failed("copy", from, &why))?;
        self.budget.count_copy(value)?;
        Ok(value.clone())
    }

    fn test(&mut self, path: &str, expected: &Value) -> Result<(), PatchError> {
        let is_equal = if path.is_empty() {
            self.object == *expected
        } else {
            let location = locate(&mut self.object, path).ok_or_else(|| missing("test", &format!("is missing path: {path}")))?;
            location.get().map_err(|why| failed("test", path, &why))? == expected
        };
        if is_equal { Ok(()) } else { Err(PatchError::Test(path.to_owned())) }
    }
}

/// Reads the `path` or the `from` of the operation called `name`.
fn pointer_field<'a>(operation: &'a Value, name: &str, field: &str) -> Result<&'a str, PatchError> {
    operation[field]
        .as_str()
        .ok_or_else(|| PatchError::Apply(format!("{name} operation failed to decode {field}: missing value")))
}

fn missing(operation: &str, what: &str) -> PatchError {
    PatchError::Apply(format!("{operation} operation does not apply: {what}: missing value"))
}

fn failed(operation: &str, path: &str, why: &PointerError) -> PatchError {
    PatchError::Apply(format!("error in {operation} for path: '{path}': {why}"))
}

/// What the operations of one patch have used so far.
#[derive(Default)]
struct Budget {
    copied_bytes: usize,
    copied_nested: usize,
    visited_values: usize,
}

impl Budget {
    fn count_copy(&mut self, value: &Value) -> Result<(), PatchError> {
        self.copied_bytes += value.to_string().len();
        if self.copied_bytes > COPIED_LIMIT_BYTES {
            let why = "Unable to complete the copy, the accumulated size increase of copy is";
            return Err(PatchError::Apply(format!("{why} {}, exceeding the limit {COPIED_LIMIT_BYTES}", self.copied_bytes)));
        }
        self.copied_nested += count_nested(value);
        if self.copied_nested > NESTED_LIMIT {
            return Err(PatchError::Apply(format!("the operations copy more than {NESTED_LIMIT} lists and maps")));
        }
        Ok(())
    }

    fn visit(&mut self, count: usize) -> Result<(), PatchError> {
        self.visited_values += count;
        if self.visited_values > VISITED_VALUES_LIMIT {
            return Err(PatchError::Apply(format!("the operations shift or move more than {VISITED_VALUES_LIMIT} values")));
        }
        Ok(())
    }

    /// Refuses a value that would nest deeper at `path` than a body may. Many shallow operations together could nest without a limit,
    /// and a value that is too deep overflows the stack even when it is dropped.
    fn check_depth(&mut self, path: &str, value: &Value) -> Result<(), PatchError> {
        let mut visited = 0;
        let depth = pointer::depth(path) + measure_depth(value, &mut visited);
        self.visit(visited)?;
        if depth > DEPTH_LIMIT {
            return Err(PatchError::Apply(format!("{path:.80} nests deeper than {DEPTH_LIMIT} levels")));
        }
        Ok(())
    }
}

/// The levels of lists and maps in a value.
fn measure_depth(value: &Value, visited: &mut usize) -> usize {
    *visited += 1;
    match value {
        Value::Array(items) => 1 + items.iter().map(|item| measure_depth(item, visited)).max().unwrap_or(0),
        Value::Object(fields) => 1 + fields.values().map(|field| measure_depth(field, visited)).max().unwrap_or(0),
        _ => 0,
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
            (json!({ "a": [1, 2] }), json!([{ "op": "add", "path": "/a/-1", "value": 3 }]), Ok(json!({ "a": [1, 2, 3] }))),
            (json!({ "a": [[1], [2]] }), json!([{ "op": "remove", "path": "/a/-1/-1" }]), Ok(json!({ "a": [[1], []] }))),
            (json!({}), json!([{ "op": "add", "path": "#/a~b~01", "value": 1 }]), Ok(json!({ "a~b~1": 1 }))),
            (json!({}), json!([{ "op": "copy", "from": "/a", "path": "/b" }]), Ok(json!({ "b": null }))),
            (json!({}), json!(null), Ok(json!({}))),
            (json!({}), json!([{ "op": "jump", "path": "/a" }]), Err("Unexpected kind: jump")),
        ];
        for (current, patch, expected) in cases {
            let result = json_patch(&current, &patch).map_err(|error| error.to_string());
            assert_eq!(result, expected.map_err(str::to_owned), "{patch}");
        }
        assert!(matches!(json_patch(&json!({}), &json!({})), Err(PatchError::Decode(_))));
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
