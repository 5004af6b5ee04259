//! The type of a custom kind, as server-side apply needs it.

use std::{collections::BTreeMap, sync::Arc};

use serde_json::Value;
use trireme_schema::{
    json::Json,
    types::{Field, List, MapType, Scalar, Struct, StructRef, Type},
};

use super::schema::{EMBEDDED, INT_OR_STRING, MAP_TYPE, OBJECT_META, PRESERVE_UNKNOWN, list_semantics};

pub fn of_resource(schema: &Value) -> Type {
    let text = Type::Scalar(Scalar::String);
    of_struct(schema, &[("apiVersion", &text), ("kind", &text), ("metadata", &OBJECT_META)])
}

fn of_value(schema: &Value) -> Type {
    match schema["type"].text() {
        _ if schema[EMBEDDED].flag() => of_resource(schema),
        _ if schema[INT_OR_STRING].flag() => Type::Any,
        "string" => Type::Scalar(Scalar::String),
        "integer" => Type::Scalar(Scalar::Int64),
        "number" => Type::Scalar(Scalar::Float),
        "boolean" => Type::Scalar(Scalar::Bool),
        "array" => Type::List(Arc::new(List { item: of_value(&schema["items"]), semantics: list_semantics(schema) })),
        "object" if schema["additionalProperties"].is_object() => {
            let value = of_value(&schema["additionalProperties"]);
            Type::Map(Arc::new(MapType { value, is_atomic: schema[MAP_TYPE] == "atomic" }))
        }
        "object" => of_struct(schema, &[]),
        _ => Type::Any,
    }
}

/// The implicit fields replace properties with the same names.
fn of_struct(schema: &Value, implicit: &[(&'static str, &Type)]) -> Type {
    let declared = schema["properties"].entries().map(|(name, property)| {
        let default = property.get("default").cloned();
        (name.as_str(), Field { name: name.clone().into(), value_type: of_value(property), default, ..Field::default() })
    });
    let implicit =
        implicit.iter().map(|&(name, of)| (name, Field { name: name.into(), value_type: of.clone(), ..Field::default() }));
    Type::Struct(StructRef::Custom(Arc::new(Struct {
        fields: declared.chain(implicit).collect::<BTreeMap<_, _>>().into_values().collect(),
        is_atomic: schema[MAP_TYPE] == "atomic",
        preserves_unknown: schema[PRESERVE_UNKNOWN].flag() || schema["additionalProperties"].flag(),
        ..Struct::default()
    })))
}
