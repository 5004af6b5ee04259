//! Reads and changes JSON objects by paths such as `spec.template.metadata`. As in Go, a missing value reads as zero. Nothing
//! here panics, whatever the value is. Use `get` for a key that may contain dots.

use jiff::Timestamp;
use serde_json::{Map, Value};

pub trait Json {
    /// The value at a path; null if there is none.
    fn at(&self, path: &str) -> &Value;
    /// The value at a path, unless it is missing or null.
    fn at_mut(&mut self, path: &str) -> Option<&mut Value>;
    /// The value at a path, for writing. Creates the objects on the way, and null at the end.
    fn place(&mut self, path: &str) -> &mut Value;
    /// Removes the value at a path, and returns it.
    fn remove_at(&mut self, path: &str) -> Option<Value>;

    fn text(&self) -> &str;
    fn int(&self) -> i64;
    fn flag(&self) -> bool;
    fn time(&self) -> Option<Timestamp>;
    fn items(&self) -> &[Value];
    fn entries(&self) -> impl Iterator<Item = (&String, &Value)>;
    /// Whether this is null, false, 0, or an empty string, list or object.
    fn is_zero(&self) -> bool;

    /// Whether there is a value other than null at a path.
    fn has(&self, path: &str) -> bool {
        !self.at(path).is_null()
    }

    /// The items of a list of strings.
    fn texts(&self) -> impl Iterator<Item = &str> {
        self.items().iter().map(Json::text)
    }

    fn items_mut(&mut self, path: &str) -> &mut [Value] {
        self.at_mut(path).and_then(Value::as_array_mut).map_or(&mut [], Vec::as_mut_slice)
    }

    fn set(&mut self, path: &str, value: impl Into<Value>) {
        *self.place(path) = value.into();
    }

    /// Sets an entry of the map at a path, such as a label.
    fn set_entry(&mut self, path: &str, key: &str, value: impl Into<Value>) {
        *child(self.place(path), key) = value.into();
    }

    /// Appends to the list at a path.
    fn push(&mut self, path: &str, item: impl Into<Value>) {
        match self.place(path) {
            Value::Array(items) => items.push(item.into()),
            other => *other = Value::Array(vec![item.into()]),
        }
    }

    /// Sets a value unless there is one. In a normalized object, most fields that are zero are missing.
    fn set_default(&mut self, path: &str, value: impl Into<Value>) {
        if !self.has(path) {
            self.set(path, value);
        }
    }

    /// Sets a value that is missing or zero, for fields that are always written.
    fn set_if_zero(&mut self, path: &str, value: impl Into<Value>) {
        if self.at(path).is_zero() {
            self.set(path, value);
        }
    }

    /// Makes the value at a path the same as in `source`. Removes it if `source` has none.
    fn copy_from(&mut self, source: &Value, path: &str) {
        match path.split('.').try_fold(source, |value, name| value.get(name)) {
            Some(value) if value == self.at(path) => {}
            Some(value) => self.set(path, value.clone()),
            None => drop(self.remove_at(path)),
        }
    }
}

impl Json for Value {
    fn at(&self, path: &str) -> &Value {
        path.split('.').fold(self, |value, name| &value[name])
    }

    fn at_mut(&mut self, path: &str) -> Option<&mut Value> {
        path.split('.').try_fold(self, |value, name| value.get_mut(name)).filter(|value| !value.is_null())
    }

    fn place(&mut self, path: &str) -> &mut Value {
        path.split('.').fold(self, child)
    }

    fn remove_at(&mut self, path: &str) -> Option<Value> {
        match path.rsplit_once('.') {
            Some((parent, name)) => self.at_mut(parent)?.as_object_mut()?.remove(name),
            None => self.as_object_mut()?.remove(path),
        }
    }

    fn text(&self) -> &str {
        self.as_str().unwrap_or_default()
    }

    fn int(&self) -> i64 {
        self.as_i64().unwrap_or_default()
    }

    fn flag(&self) -> bool {
        self.as_bool().unwrap_or_default()
    }

    fn time(&self) -> Option<Timestamp> {
        self.as_str()?.parse().ok()
    }

    fn items(&self) -> &[Value] {
        self.as_array().map_or(&[], Vec::as_slice)
    }

    fn entries(&self) -> impl Iterator<Item = (&String, &Value)> {
        self.as_object().into_iter().flatten()
    }

    fn is_zero(&self) -> bool {
        match self {
            Value::Null => true,
            Value::Bool(flag) => !flag,
            Value::Number(number) => number.as_f64() == Some(0.0),
            Value::String(text) => text.is_empty(),
            Value::Array(items) => items.is_empty(),
            Value::Object(entries) => entries.is_empty(),
        }
    }
}

fn child<'a>(parent: &'a mut Value, name: &str) -> &'a mut Value {
    if !parent.is_object() {
        *parent = Value::Object(Map::new());
    }
    &mut parent[name]
}

/// A `Time` as Kubernetes writes it: RFC 3339 in UTC, with whole seconds.
pub fn time_text(time: Timestamp) -> String {
    format!("{time:.0}")
}

/// A `MicroTime`: the same with six decimals.
pub fn micro_time_text(time: Timestamp) -> String {
    format!("{time:.6}")
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn paths_work_on_values_of_any_shape() {
        let mut object = json!({ "a": "text", "list": 5 });
        assert_eq!((object.at("a.b.c").int(), object.at("list").items().len()), (0, 0));
        object.set("a.b", 1);
        object.set_default("a.b", 2);
        object.push("list", "x");
        object.set_entry("labels", "example.com/a", "b");
        assert_eq!(object, json!({ "a": { "b": 1 }, "list": ["x"], "labels": { "example.com/a": "b" } }));
        object.copy_from(&json!({}), "a.b");
        assert_eq!(object["a"], json!({}));
    }
}
