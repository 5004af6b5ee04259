//! `meta.k8s.io` Tables.

use jiff::Timestamp;
use serde_json::{Map, Value, json};
use trireme_kinds::{registry::Resource, status::Status};
use trireme_schema::{json::Json, projection::Projection};

use crate::objects::form;

/// How much of its object a table row contains.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum IncludeObject {
    None,
    #[default]
    Metadata,
    Object,
}

impl IncludeObject {
    /// Reads the `includeObject` parameter.
    ///
    /// # Errors
    /// 400 for any other value than the three.
    pub fn parse(text: Option<&str>) -> Result<Self, Status> {
        match text {
            None | Some("" | "Metadata") => Ok(Self::Metadata),
            Some("None") => Ok(Self::None),
            Some("Object") => Ok(Self::Object),
            Some(other) => Err(Status::bad_request(format!("unrecognized includeObject value: {other:?}"))),
        }
    }
}

/// The metadata of a list.
pub fn list_metadata(revision: &str, continue_token: Option<&str>, remaining: Option<u64>) -> Value {
    let mut metadata = Map::new();
    metadata.insert("resourceVersion".to_owned(), json!(revision));
    if let Some(token) = continue_token {
        metadata.insert("continue".to_owned(), json!(token));
    }
    if let Some(remaining) = remaining {
        metadata.insert("remainingItemCount".to_owned(), json!(remaining));
    }
    Value::Object(metadata)
}

/// The column definitions of a resource.
pub fn columns(resource: &Resource) -> Value {
    resource
        .columns
        .iter()
        .map(|column| {
            json!({
                "name": column.name,
                "type": column.column_type,
                "format": column.format,
                "description": column.description,
                "priority": column.priority,
            })
        })
        .collect()
}

/// The JSON of one object's row. The server has made the object's JSON itself, so it is valid, and its parts are copied as they
/// are.
pub fn row(resource: &Resource, json: &[u8], include: IncludeObject, now: Timestamp, version: &str) -> Vec<u8> {
    let object = match resource.behaviour.row_fields() {
        Some(fields) => fields.parse(json).unwrap_or_default(),
        None => form::parse(json).unwrap_or_default(),
    };
    let mut row = b"{\"cells\":".to_vec();
    row.extend(form::to_json(&resource.behaviour.row(&object, now).into()));
    if let Some(conditions) = row_conditions(&object) {
        row.extend(b",\"conditions\":");
        row.extend(form::to_json(&conditions));
    }
    row.extend(b",\"object\":");
    match include {
        IncludeObject::None => row.extend(b"null"),
        IncludeObject::Object => row.extend(json),
        IncludeObject::Metadata => row.extend(form::partial_metadata(json, version)),
    }
    row.push(b'}');
    row
}

/// The row of a finished pod is marked, so that clients can hide it.
fn row_conditions(object: &Value) -> Option<Value> {
    let phase = object.at("status.phase").text();
    let message = match (object["apiVersion"].text(), object["kind"].text(), phase) {
        ("v1", "Pod", "Succeeded") => "The pod has completed successfully.",
        ("v1", "Pod", "Failed") => "The pod failed.",
        _ => return None,
    };
    Some(json!([{ "type": "Completed", "status": "True", "reason": phase, "message": message }]))
}

/// A table with one object.
pub fn of_object(resource: &Resource, json: &[u8], include: IncludeObject, now: Timestamp, version: &str) -> Value {
    let revision = Projection::new(["metadata.resourceVersion"]).parse(json).unwrap_or_default();
    json!({
        "kind": "Table",
        "apiVersion": format!("meta.k8s.io/{version}"),
        "metadata": revision["metadata"],
        "columnDefinitions": columns(resource),
        "rows": [form::parse(&row(resource, json, include, now, version)).unwrap_or_default()],
    })
}
