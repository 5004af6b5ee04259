//! Objects of all kinds.

use serde_json::Value;
use trireme_schema::{
    json::Json,
    types::{self, Words},
};

/// A small valid object of each stored kind in each version.
pub fn minimal() -> Vec<Value> {
    include_str!("../data/minimal.jsonl").lines().map(|line| serde_json::from_str(line).unwrap()).collect()
}

/// An object of each kind that can be created, with a filler in every field. Few of them are valid.
pub fn filled() -> Vec<Value> {
    let lines = include_str!("../../../../schema/tests/data/golden.jsonl").lines();
    let objects = lines.map(|line| serde_json::from_str::<Value>(line).unwrap()["json"].take());
    let named = |mut object: Value| {
        object["metadata"] = serde_json::json!({ "name": "filled" });
        object
    };
    objects.filter(|object| facts(object).list("verbs").any(|verb| verb == "create")).map(named).collect()
}

pub fn facts(object: &Value) -> Words {
    types::resource_facts(object["apiVersion"].text(), object["kind"].text()).unwrap_or_default()
}

pub fn has_status(object: &Value) -> bool {
    facts(object).all("sub").any(|subresource| subresource.starts_with("status"))
}

/// The path of the object's collection, in the namespace `default`.
pub fn collection(object: &Value) -> String {
    let (api_version, facts) = (object["apiVersion"].text(), facts(object));
    let namespace = if facts.has("scope=Cluster") { "" } else { "/namespaces/default" };
    format!("/{}/{api_version}{namespace}/{}", if api_version == "v1" { "api" } else { "apis" }, facts.get("resource").unwrap())
}
