//! Writes operations as the path items of either version.

use std::collections::BTreeMap;

use serde_json::{Value, json};
use trireme_schema::{json::Json, protobuf};

use super::{
    dialect::{Dialect, KIND_EXTENSION},
    operations::Operation,
    parameters,
    schemas::Schemas,
};

const STRATEGIC_PATCH: &str = "application/strategic-merge-patch+json";
const PATCHES: &[&str] =
    &["application/json-patch+json", "application/merge-patch+json", STRATEGIC_PATCH, "application/apply-patch+yaml"];
const OBJECTS: &[&str] = &["application/json", "application/yaml", protobuf::MEDIA_TYPE];
const STREAMS: &[&str] = &["application/json;stream=watch", "application/vnd.kubernetes.protobuf;stream=watch"];

pub fn render<'a>(operations: &[Operation<'a>], schemas: &mut Schemas<'a>) -> BTreeMap<String, Value> {
    let mut items = BTreeMap::new();
    for operation in operations {
        let item = items.entry(operation.path.clone()).or_insert_with(|| path_item(&operation.path, schemas.dialect));
        item.set(operation.method, render_operation(operation, schemas));
    }
    items
}

fn path_item(path: &str, dialect: Dialect) -> Value {
    let mut item = json!({});
    // Generated clients take their arguments in this order.
    for name in ["name", "namespace", "path"].into_iter().filter(|name| path.contains(&format!("{{{name}}}"))) {
        let mut parameter = parameter(name, "path", dialect);
        parameter.set("required", true);
        item.push("parameters", parameter);
    }
    item
}

fn parameter(name: &str, location: &str, dialect: Dialect) -> Value {
    let (of_type, description) = parameters::type_and_description(name);
    let mut parameter = json!({ "name": name, "in": location, "description": description });
    let schema = if dialect == Dialect::V2 { &mut parameter } else { parameter.place("schema") };
    schema.set("type", of_type);
    schema.set("uniqueItems", true);
    parameter
}

fn render_operation<'a>(operation: &Operation<'a>, schemas: &mut Schemas<'a>) -> Value {
    let dialect = schemas.dialect;
    let mut out = json!({ "description": operation.description, "operationId": operation.id, "tags": [operation.tag] });
    if !operation.action.is_empty() {
        out.set("x-kubernetes-action", operation.action);
        out.set(KIND_EXTENSION, operation.kind.clone());
    }
    let [consumes, produces] = media_types(operation);
    let content =
        |types: &[&str], schema: &Value| Value::from_iter(types.iter().map(|name| (*name, json!({ "schema": schema }))));
    if let Some(body) = &operation.body {
        let schema = schemas.reference(body);
        let required = operation.method != "delete";
        match dialect {
            Dialect::V2 => {
                out.push("parameters", json!({ "name": "body", "in": "body", "required": required, "schema": schema }))
            }
            Dialect::V3 => out.set("requestBody", json!({ "required": required, "content": content(&consumes, &schema) })),
        }
    }
    for name in operation.query.split_whitespace() {
        out.push("parameters", parameter(name, "query", dialect));
    }
    let reply = operation.response.as_ref().map_or_else(|| json!({ "type": "string" }), |model| schemas.reference(model));
    for (code, description) in success_codes(operation.action) {
        let response = out.place("responses").place(code);
        response.set("description", *description);
        match dialect {
            Dialect::V2 => response.set("schema", reply.clone()),
            Dialect::V3 => response.set("content", content(&produces, &reply)),
        }
    }
    out.set("responses.401.description", "Unauthorized");
    if dialect == Dialect::V2 {
        out.set("consumes", consumes);
        out.set("produces", produces);
        out.push("schemes", "https");
    }
    out
}

/// Of requests and of responses.
fn media_types(operation: &Operation) -> [Vec<&'static str>; 2] {
    let requests = match operation.action {
        "patch" => PATCHES,
        _ if operation.is_custom => OBJECTS,
        _ => &["*/*"],
    };
    let responses = match operation.action {
        "" => vec!["application/json"],
        "connect" => vec!["*/*"],
        "list" | "watch" | "watchlist" => [OBJECTS, STREAMS].concat(),
        _ if operation.response.is_none() => [&["text/plain"], OBJECTS].concat(),
        _ => OBJECTS.to_vec(),
    };
    let is_supported = |name: &&str| !operation.is_custom || *name != STRATEGIC_PATCH && !name.starts_with(protobuf::MEDIA_TYPE);
    [requests, &responses].map(|names| names.iter().copied().filter(is_supported).collect())
}

fn success_codes(action: &str) -> &'static [(&'static str, &'static str)] {
    match action {
        "post" => &[("200", "OK"), ("201", "Created"), ("202", "Accepted")],
        "put" | "patch" => &[("200", "OK"), ("201", "Created")],
        "delete" => &[("200", "OK"), ("202", "Accepted")],
        _ => &[("200", "OK")],
    }
}
