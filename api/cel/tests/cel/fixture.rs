//! The variable `self` and the table of expressions.

use std::sync::LazyLock;

use serde_json::{Value, json};
use trireme_cel::{CompileError, EvalError, Field, ListKind, Output, Program, Type};

/// Kubernetes' limit for the estimate of one rule, and its budget for one object.
pub const BUDGET: u64 = 10_000_000;

static SELF: LazyLock<(Type, Value)> = LazyLock::new(|| {
    let fields: serde_json::Map<String, Value> = serde_json::from_str(include_str!("../fields.json")).unwrap();
    let value = fields.iter().filter_map(|(name, schema)| Some((name, schema.get("example")?.clone()))).collect();
    (declare(&json!({"type": "object", "properties": fields})), value)
});

fn declare(schema: &Value) -> Type {
    let list = |key: &str| schema[key].as_array().cloned().unwrap_or_default();
    match (schema["type"].as_str(), schema["properties"].as_object()) {
        (Some("integer"), _) => Type::integer(),
        (Some("number"), _) => Type::number(),
        (Some("boolean"), _) => Type::boolean(),
        (Some("string"), _) => Type::string(schema["format"].as_str().unwrap_or(""), schema["maxLength"].as_u64(), &list("enum")),
        (Some("array"), _) => {
            let kind = match schema["x-kubernetes-list-type"].as_str() {
                Some("set") => ListKind::Set,
                Some("map") => ListKind::Map(serde_json::from_value(schema["x-kubernetes-list-map-keys"].clone()).unwrap()),
                _ => ListKind::Atomic,
            };
            Type::list(declare(&schema["items"]), kind, schema["maxItems"].as_u64())
        }
        (_, Some(fields)) => Type::object(fields.iter().map(|(name, field)| Field {
            name: name.clone(),
            of: declare(field),
            required: list("required").contains(&json!(name)),
        })),
        (Some(_), None) => Type::map(declare(&schema["additionalProperties"]), schema["maxProperties"].as_u64()),
        (None, None) => Type::int_or_string(schema["maxLength"].as_u64()),
    }
}

pub fn compile(source: &str) -> Result<Program, CompileError> {
    trireme_cel::compile(source, &[("self", SELF.0.clone())])
}

pub fn evaluate(program: &Program, mut budget: u64) -> Result<Output, EvalError> {
    program.evaluate(&[Some(&SELF.1)], &mut budget)
}

pub fn rows() -> impl Iterator<Item = Vec<&'static str>> {
    include_str!("../expressions.tsv")
        .lines()
        .filter(|line| !line.is_empty() && !line.starts_with('#'))
        .map(|line| line.split('\t').collect())
}
