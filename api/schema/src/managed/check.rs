//! Checks an applied configuration against its type. It need not be complete, and null is allowed for any field.

use std::{collections::HashSet, fmt};

use serde_json::{Map, Value};
use trireme_primitives::field_paths::shortened;

use super::{
    element::{self, SHOWN_LIMIT_BYTES},
    shape::{item_element, item_keys},
};
use crate::types::{List, ListSemantics, Scalar, StructRef, Type};

const ERRORS_LIMIT: usize = 100;
/// An item without a key gets a copy of the default, which a custom schema can make large.
const KEYS_LIMIT_BYTES: usize = 16 << 20;

/// Everything in a configuration that does not fit its type. Each message starts with the path of its field.
#[derive(Debug, thiserror::Error)]
pub struct TypeMismatches {
    messages: Vec<String>,
}

impl fmt::Display for TypeMismatches {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.messages[..] {
            [message] => f.write_str(message),
            messages => write!(f, "errors:\n  {}", messages.join("\n  ")),
        }
    }
}

pub fn check(value_type: &Type, value: &Value) -> Result<(), TypeMismatches> {
    let mut walk = Walk::default();
    walk.value(value_type, value);
    if walk.errors.is_empty() { Ok(()) } else { Err(TypeMismatches { messages: walk.errors }) }
}

#[derive(Default)]
struct Walk {
    path: Vec<String>,
    errors: Vec<String>,
    key_bytes: usize,
    /// Below `x-kubernetes-preserve-unknown-fields`, all custom structs accept unknown fields. They may be pruned later.
    preserves_unknown: bool,
}

impl Walk {
    fn fail(&mut self, message: &str) {
        if self.errors.len() < ERRORS_LIMIT {
            let path: String = self.path.iter().map(|element| element::shown(element)).collect();
            self.errors.push(format!("{path}: {}", shortened(message, 2 * SHOWN_LIMIT_BYTES)));
        }
    }

    fn at(&mut self, element: String, visit: impl FnOnce(&mut Self)) {
        self.path.push(element);
        visit(self);
        self.path.pop();
    }

    fn value(&mut self, value_type: &Type, value: &Value) {
        match (value_type, value) {
            (Type::Any, _) | (_, Value::Null) => {}
            (Type::Struct(definition), _) if definition.schema_or_other().is_some() => {}
            (Type::Struct(definition), Value::Object(entries)) => self.fields(definition, entries),
            (Type::Map(map), Value::Object(entries)) => {
                for (name, entry) in entries.iter() {
                    self.at(element::of_field(name), |walk| walk.value(&map.value, entry));
                }
            }
            (Type::List(list), Value::Array(items)) => self.items(list, items),
            (Type::Struct(_) | Type::Map(_), _) => self.fail(&expected("map", value)),
            (Type::List(_), _) => self.fail(&expected("list", value)),
            (Type::Scalar(scalar), _) => {
                if let Some(message) = scalar_error(scalar, value) {
                    self.fail(&message);
                }
            }
        }
    }

    fn fields(&mut self, definition: &StructRef, entries: &Map<String, Value>) {
        let inherited = self.preserves_unknown;
        self.preserves_unknown = definition.preserves_unknown || inherited && matches!(definition, StructRef::Custom(_));
        for (name, value) in entries {
            if let Some(field) = definition.field(name) {
                self.at(element::of_field(name), |walk| walk.value(&field.value_type, value));
            } else if !self.preserves_unknown && !definition.fields.is_empty() {
                self.at(element::of_field(name), |walk| walk.fail("field not declared in schema"));
                break;
            }
        }
        self.preserves_unknown = inherited;
    }

    fn items(&mut self, list: &List, items: &[Value]) {
        let mut seen = HashSet::new();
        for (position, item) in items.iter().enumerate() {
            if list.semantics == ListSemantics::Atomic {
                self.at(format!("i:{position}"), |walk| walk.value(&list.item, item));
                continue;
            }
            if self.key_bytes > KEYS_LIMIT_BYTES {
                return self.fail("the keys of the list items are too large");
            }
            if let Some(message) = item_error(list, item) {
                return self.fail(&format!("element {position}: {message}"));
            }
            let element = item_element(list, item);
            self.key_bytes += element.len();
            if !seen.insert(element.clone()) {
                self.fail(&format!("duplicate entries for key {}", element::shown(&element)));
            }
            self.at(element, |walk| walk.value(&list.item, item));
        }
    }
}

/// Why an item of a list map or a set has no identity.
fn item_error(list: &List, item: &Value) -> Option<String> {
    let message = match (&list.semantics, item) {
        (ListSemantics::Map(names), Value::Object(_)) if item_keys(&list.item, names, item).is_empty() => &format!(
            "associative list with keys has an element that omits all key fields [\"{}\"] \
             (and doesn't have default values for any key fields)",
            names.join("\" \"")
        ),
        (ListSemantics::Map(_), Value::Object(_)) => return None,
        (ListSemantics::Map(_), Value::Null) => "associative list with keys may not have a null element",
        (ListSemantics::Map(_), _) => "associative list with keys may not have non-map elements",
        (_, Value::Object(_)) => "associative list without keys has an element that's a map type",
        (_, Value::Array(_)) => "not supported: associative list with lists as elements",
        (_, Value::Null) => "associative list without keys has an element that's an explicit null",
        _ => return None,
    };
    Some(message.to_owned())
}

fn scalar_error(scalar: &Scalar, value: &Value) -> Option<String> {
    match scalar {
        Scalar::String | Scalar::Enum(_) | Scalar::Bytes if !value.is_string() => {
            Some(format!("expected string, got &value.valueUnstructured{{Value:{}}}", go_syntax(value)))
        }
        Scalar::Int32 | Scalar::Int64 | Scalar::Float if !value.is_number() => {
            Some(format!("expected numeric (int or float), got {}", go_type(value)))
        }
        Scalar::Bool if !value.is_boolean() => Some(expected("boolean", value)),
        Scalar::Quantity | Scalar::Time | Scalar::MicroTime | Scalar::IntOrString if value.is_object() || value.is_array() => {
            Some(expected("any scalar", value))
        }
        _ => None,
    }
}

fn expected(sort: &str, value: &Value) -> String {
    format!("expected {sort}, got &{{{}}}", go_text(value))
}

/// Go's `%T`.
pub fn go_type(value: &Value) -> &'static str {
    match value {
        Value::Bool(_) => "bool",
        Value::Number(number) if number.is_i64() => "int64",
        Value::Number(_) => "float64",
        Value::Array(_) => "[]interface {}",
        Value::Object(_) => "map[string]interface {}",
        _ => "string",
    }
}

/// Go's `%v`.
pub fn go_text(value: &Value) -> String {
    match value {
        Value::Null => "<nil>".to_owned(),
        Value::String(text) => text.clone(),
        Value::Array(items) => format!("[{}]", items.iter().map(go_text).collect::<Vec<_>>().join(" ")),
        Value::Object(entries) => {
            format!(
                "map[{}]",
                entries.iter().map(|(name, entry)| format!("{name}:{}", go_text(entry))).collect::<Vec<_>>().join(" ")
            )
        }
        _ => value.to_string(),
    }
}

/// Go's `%#v`.
fn go_syntax(value: &Value) -> String {
    let parts: Vec<String> = match value {
        Value::Null => return "interface {}(nil)".to_owned(),
        Value::Array(items) => items.iter().map(go_syntax).collect(),
        Value::Object(entries) => entries.iter().map(|(name, entry)| format!("{name:?}:{}", go_syntax(entry))).collect(),
        _ => return value.to_string(),
    };
    format!("{}{{{}}}", go_type(value), parts.join(", "))
}
