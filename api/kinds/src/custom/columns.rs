//! The columns of `kubectl get` for a custom kind.

use jiff::Timestamp;
use serde_json::Value;
use trireme_primitives::field_paths::shortened;
use trireme_schema::json::Json;

use super::json_path::JsonPath;
use crate::cells::{self, TableColumn};

/// Each column can show the whole object.
const CELL_LIMIT_BYTES: usize = 32 * 1024;

/// As in Kubernetes, the table ends before the first column whose path is malformed.
pub fn of_version(version: &Value) -> Vec<TableColumn> {
    match version["additionalPrinterColumns"].items() {
        [] => vec![cells::name(), cells::age().of_type("date")],
        columns => [cells::name()].into_iter().chain(columns.iter().map_while(column)).collect(),
    }
}

fn column(source: &Value) -> Option<TableColumn> {
    let path = JsonPath::parse(source["jsonPath"].text())?;
    let column_type = source["type"].text().to_owned();
    let fallback = format!("Custom resource definition column (in JSONPath format): {}", source["jsonPath"].text());
    let make_cell = move |object: &Value, now| path.first(object).map(|value| cell(&column_type, value, now));
    let mut column = cells::timed(source["name"].text(), source["description"].as_str().unwrap_or(&fallback), make_cell);
    column.definition.format = source["format"].text().to_owned();
    column.definition.priority = source["priority"].int();
    Some(column.of_type(source["type"].text()))
}

fn cell(column_type: &str, value: &Value, now: Timestamp) -> Value {
    match (column_type, value) {
        ("string", Value::Null) => "<no value>".into(),
        ("string", Value::String(text)) => shortened(text, CELL_LIMIT_BYTES).into(),
        ("string", _) => shortened(&value.to_string(), CELL_LIMIT_BYTES).into(),
        ("integer", Value::Number(number)) => number.as_i64().or_else(|| number.as_f64().map(|number| number as i64)).into(),
        ("number", Value::Number(_)) | ("boolean", Value::Bool(_)) => value.clone(),
        ("date", Value::String(text)) if value.time().is_none() && !text.is_empty() => "<invalid>".into(),
        ("date", Value::String(_)) => cells::since(value, now).into(),
        _ => Value::Null,
    }
}
