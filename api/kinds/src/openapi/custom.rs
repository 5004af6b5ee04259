//! The published schema of a custom kind. Old clients check objects against version 2, which cannot express everything. Its
//! schema is therefore loosened until it accepts all valid objects.

use serde_json::{Value, json};
use trireme_schema::json::Json;

use super::dialect::{Dialect, KIND_EXTENSION, group_version_kind};
use crate::registry::Resource;

const PRESERVES_UNKNOWN: &str = "x-kubernetes-preserve-unknown-fields";

/// `com.example.v1.Widget`
pub fn name(resource: &Resource, kind: &str) -> String {
    resource.group.rsplit('.').chain([&resource.version, kind]).collect::<Vec<_>>().join(".")
}

/// `standard_fields` has the properties that every object has.
pub fn schema(resource: &Resource, dialect: Dialect, standard_fields: &Value) -> Value {
    let mut schema: Value =
        resource.custom_schema.as_deref().and_then(|text| serde_json::from_str(text).ok()).unwrap_or_default();
    if schema.is_zero() || dialect == Dialect::V2 && schema[PRESERVES_UNKNOWN].flag() {
        schema = json!({ "type": "object" });
    } else {
        convert(&mut schema, dialect, standard_fields);
        add_properties(&mut schema, standard_fields);
    }
    schema.push(KIND_EXTENSION, group_version_kind(&resource.group, &resource.version, &resource.kind));
    for (path, _) in &resource.selectable {
        schema.push("x-kubernetes-selectable-fields", json!({ "fieldPath": path }));
    }
    schema
}

fn add_properties(schema: &mut Value, properties: &Value) {
    for (name, property) in properties.entries() {
        schema.set_entry("properties", name, property.clone());
    }
}

fn convert(schema: &mut Value, dialect: Dialect, standard_fields: &Value) {
    match dialect {
        Dialect::V2 => loosen(schema),
        Dialect::V3 if schema["x-kubernetes-int-or-string"].flag() => spell_out_int_or_string(schema),
        Dialect::V3 => {}
    }
    for (keyword, inner) in schema.as_object_mut().into_iter().flatten() {
        match (keyword.as_str(), inner) {
            ("properties", Value::Object(all)) => {
                for inner in all.values_mut() {
                    convert(inner, dialect, standard_fields);
                }
            }
            ("items" | "additionalProperties", inner) => convert(inner, dialect, standard_fields),
            _ => {}
        }
    }
    if schema["x-kubernetes-embedded-resource"].flag() && schema.has("type") {
        add_properties(schema, standard_fields);
        for name in ["kind", "apiVersion"] {
            if !schema["required"].texts().any(|required| required == name) {
                schema.push("required", name);
            }
        }
    }
}

fn spell_out_int_or_string(schema: &mut Value) {
    let either = json!([{ "type": "integer" }, { "type": "string" }]);
    if schema["anyOf"] == either || schema["allOf"][0]["anyOf"] == either {
        return;
    }
    if schema.has("anyOf") { schema.push("allOf", json!({ "anyOf": either })) } else { schema.set("anyOf", either) }
}

fn loosen(schema: &mut Value) {
    let mut dropped = vec!["allOf", "anyOf", "oneOf", "not", "nullable", "default"];
    let is_container = matches!(schema["type"].text(), "object" | "array");
    if schema["nullable"].flag() || schema[PRESERVES_UNKNOWN].flag() && is_container {
        dropped.push("type");
    }
    if schema["nullable"].flag() || schema[PRESERVES_UNKNOWN].flag() {
        dropped.extend(["items", "properties"]);
    }
    // To these clients, a field that is null is missing.
    for name in schema.remove_at("required").unwrap_or_default().texts() {
        if !schema["properties"][name]["nullable"].flag() && !schema.at("additionalProperties.nullable").flag() {
            schema.push("required", name);
        }
    }
    for keyword in dropped {
        let _ = schema.remove_at(keyword);
    }
}
