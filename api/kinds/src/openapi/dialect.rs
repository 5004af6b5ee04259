//! How the two versions of OpenAPI write references, and the extension that names a kind in both.

use serde_json::{Value, json};
use trireme_schema::json::Json;

pub const KIND_EXTENSION: &str = "x-kubernetes-group-version-kind";

#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Dialect {
    V2,
    V3,
}

impl Dialect {
    pub fn reference(self, name: &str) -> Value {
        let section = if self == Self::V2 { "definitions" } else { "components/schemas" };
        json!({ "$ref": format!("#/{section}/{name}") })
    }

    /// Adds a keyword to a schema. Version 3 ignores keywords beside a reference, so the reference moves into an `allOf`.
    pub fn annotate(self, schema: &mut Value, keyword: &str, value: impl Into<Value>) {
        if self == Self::V3 && schema.has("$ref") {
            *schema = json!({ "allOf": [schema] });
        }
        schema.set(keyword, value);
    }
}

pub fn group_version_kind(group: &str, version: &str, kind: &str) -> Value {
    json!({ "group": group, "version": version, "kind": kind })
}

pub fn capitalized(text: &str) -> String {
    let mut letters = text.chars();
    letters.next().map(|first| first.to_uppercase().collect::<String>() + letters.as_str()).unwrap_or_default()
}
