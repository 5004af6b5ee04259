//! Turns what an aggregated server says about itself into parts of this server's documents. Clients read those as a whole, so a
//! malformed part must not get into them.

use std::collections::BTreeMap;

use bytes::Bytes;
use serde::Deserialize;
use serde_json::{Map, Value, json};
use trireme_schema::json::Json;
use trireme_text::unicode;

use super::remotes::Link;
use crate::{http::body::BoxError, outbound::webhook::decode};

#[derive(Deserialize)]
struct ResourceList {
    resources: Option<Vec<Listed>>,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct Listed {
    name: String,
    singular_name: String,
    namespaced: bool,
    group: Option<String>,
    version: Option<String>,
    kind: String,
    verbs: Option<Vec<String>>,
    short_names: Option<Vec<String>>,
    categories: Option<Vec<String>>,
}

/// The resources of an APIResourceList, in the form of aggregated discovery.
pub fn aggregated_resources(list: &[u8], link: &Link) -> Result<Bytes, BoxError> {
    let list: ResourceList = decode::response("meta.v1.APIResourceList", list)
        .map_err(|error| format!("the response is not an APIResourceList: {error}"))?;
    let mut resources = BTreeMap::<String, Value>::new();
    for listed in list.resources.unwrap_or_default() {
        let (name, subresource) = listed.name.split_once('/').unwrap_or((&listed.name, ""));
        let group = listed.group.as_ref().unwrap_or(&link.group);
        let kind = json!({ "group": group, "version": listed.version.as_ref().unwrap_or(&link.version), "kind": listed.kind });
        let verbs = listed.verbs.unwrap_or_default();
        // A subresource can be without its resource, as all custom metrics are.
        let entry = resources.entry(name.to_owned()).or_insert_with(|| {
            let scope = if listed.namespaced { "Namespaced" } else { "Cluster" };
            let no_kind = json!({ "group": "", "version": "", "kind": "" });
            json!({ "resource": name, "responseKind": no_kind, "scope": scope, "singularResource": "", "verbs": [] })
        });
        if !subresource.is_empty() {
            entry.push("subresources", json!({ "subresource": subresource, "responseKind": kind, "verbs": verbs }));
            continue;
        }
        entry.set("responseKind", kind);
        entry.set("singularResource", listed.singular_name);
        entry.set("verbs", verbs);
        for (field, names) in [("shortNames", listed.short_names), ("categories", listed.categories)] {
            for name in names.into_iter().flatten() {
                entry.push(field, name);
            }
        }
    }
    Ok(Value::from_iter(resources.into_values()).to_string().into())
}

/// The query with which the index of OpenAPI v3 names the document of `path`.
pub fn v3_query(index: &[u8], path: &str) -> Option<String> {
    #[derive(Deserialize)]
    struct Index {
        paths: BTreeMap<String, BTreeMap<String, String>>,
    }
    let index: Index = serde_json::from_slice(index).ok()?;
    let url = index.paths.get(path.trim_start_matches('/'))?.get("serverRelativeURL")?;
    Some(url.find('?').map_or("", |start| &url[start..]).to_owned())
}

/// The paths below `path` and all definitions of an OpenAPI v2 document. `None` if it refers to something that it does not have.
pub fn v2_part(document: &[u8], path: &str) -> Option<Bytes> {
    let mut document: Map<String, Value> = serde_json::from_slice(&unicode::repair(document)).ok()?;
    let [mut paths, parameters, definitions] =
        ["paths", "parameters", "definitions"].map(|name| document.remove(name).unwrap_or_default());
    paths.as_object_mut()?.retain(|name, _| name.strip_prefix(path).is_some_and(|rest| rest.starts_with('/')));
    let mut part = json!({ "paths": paths, "definitions": definitions });
    resolve_references(&mut part, &parameters, &definitions)?;
    Some(part.to_string().into())
}

/// The merged document has no shared parameters, so they are copied to where they are used.
fn resolve_references(value: &mut Value, parameters: &Value, definitions: &Value) -> Option<()> {
    /// Far above any real parameter. It bounds the growth of the document.
    const PARAMETER_LIMIT_BYTES: usize = 8 * 1024;
    if let Some(reference) = value.get("$ref").and_then(Value::as_str) {
        match reference.strip_prefix("#/parameters/") {
            Some(name) => *value = parameters.get(name).filter(|it| it.to_string().len() < PARAMETER_LIMIT_BYTES)?.clone(),
            None => drop(definitions.get(reference.strip_prefix("#/definitions/")?.replace("~1", "/"))?),
        }
        return Some(());
    }
    match value {
        Value::Array(items) => {
            for item in items {
                resolve_references(item, parameters, definitions)?;
            }
        }
        Value::Object(fields) => {
            for field in fields.values_mut() {
                resolve_references(field, parameters, definitions)?;
            }
        }
        _ => {}
    }
    Some(())
}
