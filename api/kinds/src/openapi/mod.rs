//! OpenAPI documents, from which clients get the kinds, their fields, and the merge keys of patches. Version 3 has one document
//! for each [`Section`]. Version 2 has one for all of them, as JSON and as protobuf.
//!
//! Each path and each schema is encoded as soon as it is made: as one tree of values, a document is twenty times larger.

mod custom;
mod descriptions;
mod dialect;
mod operations;
mod parameters;
mod paths;
mod protobuf;
mod schemas;

use std::{
    collections::{BTreeMap, HashSet},
    sync::Arc,
};

use serde_json::Value;
use sha2::{Digest, Sha512};
use trireme_schema::json::Json;

use self::{dialect::Dialect, schemas::Schemas};
use crate::registry::{Registry, Resource};

const INFO: &str = r#"{"title":"Kubernetes","version":"1.36"}"#;
const SECURITY: &str = r#"{"BearerToken":{"type":"apiKey","name":"authorization","in":"header"}}"#;

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Format {
    V2Json,
    V2Protobuf,
    V3Json,
}

/// A path of discovery and its resources. Only a group version has any.
pub struct Section {
    /// `api/v1`, `apis/apps`, `version`.
    pub path: String,
    pub resources: Vec<Arc<Resource>>,
}

impl Section {
    fn is_custom(&self) -> bool {
        !self.resources.is_empty() && self.resources.iter().all(|resource| resource.is_custom())
    }

    /// A hash of everything that the section's document depends on in one build of the server.
    pub fn fingerprint(&self) -> [u8; 64] {
        let mut hash = Sha512::new_with_prefix(&self.path);
        for resource in &self.resources {
            let Resource { kind, list_kind, plural, scope, verbs, subresources, selectable, custom_schema, .. } = &**resource;
            hash.update(format!("{:?}", (kind, list_kind, plural, scope, verbs, subresources, selectable)));
            hash.update(custom_schema.as_deref().unwrap_or_default());
        }
        hash.finalize().into()
    }
}

/// The built-in sections come first, so that a custom kind cannot take the name of a built-in schema.
pub fn sections(registry: &Registry) -> Vec<Section> {
    let mut by_path: BTreeMap<String, Vec<_>> = ["api", "apis", "version"].map(|path| (path.to_owned(), Vec::new())).into();
    for resource in registry.iter() {
        let group = if resource.group.is_empty() { "api".to_owned() } else { format!("apis/{}", resource.group) };
        by_path.entry(format!("{group}/{}", resource.version)).or_default().push(resource.clone());
        if !resource.is_custom() {
            by_path.entry(group).or_default();
        }
    }
    let mut sections: Vec<Section> = by_path.into_iter().map(|(path, resources)| Section { path, resources }).collect();
    sections.sort_by_key(Section::is_custom);
    sections
}

/// The document that describes these sections. `foreign` are version 2 documents, whose paths and new definitions it also gets.
pub fn document(sections: &[Section], foreign: impl Iterator<Item = Value>, format: Format) -> Vec<u8> {
    type Put = fn(&mut Vec<u8>, &str, &Value);
    let (dialect, put_path, put_definition): (_, Put, Put) = match format {
        Format::V2Json => (Dialect::V2, put_json_entry, put_json_entry),
        Format::V2Protobuf => (Dialect::V2, protobuf::put_path, protobuf::put_definition),
        Format::V3Json => (Dialect::V3, put_json_entry, put_json_entry),
    };
    let mut schemas = Schemas::new(dialect, sections.iter().flat_map(|section| &section.resources));
    let mut paths = Vec::new();
    let mut definitions = Vec::new();
    let mut defined = HashSet::new();
    for section in sections {
        let discovery = (!section.is_custom()).then(|| vec![operations::of_discovery(&section.path)]);
        let resources = section.resources.iter().map(|resource| operations::of_resource(&section.path, resource));
        for operations in discovery.into_iter().chain(resources) {
            for (path, item) in paths::render(&operations, &mut schemas).iter() {
                put_path(&mut paths, path, item);
            }
        }
        while let Some((name, definition)) = schemas.next_definition() {
            put_definition(&mut definitions, &name, &definition);
            defined.insert(name);
        }
    }
    for document in foreign {
        for (path, item) in document["paths"].entries() {
            put_path(&mut paths, path, item);
        }
        for (name, definition) in document["definitions"].entries().filter(|(name, _)| defined.insert((*name).clone())) {
            put_definition(&mut definitions, name, definition);
        }
    }
    let [head, middle, tail] = match format {
        Format::V2Protobuf => return protobuf::document(&serde_json::from_str(INFO).unwrap_or_default(), &paths, &definitions),
        Format::V2Json => [
            format!(r#"{{"swagger":"2.0","info":{INFO},"paths":{{"#),
            r#"},"definitions":{"#.to_owned(),
            format!(r#"}},"securityDefinitions":{SECURITY},"security":[{{"BearerToken":[]}}]}}"#),
        ],
        Format::V3Json => [
            format!(r#"{{"openapi":"3.0.0","info":{INFO},"paths":{{"#),
            r#"},"components":{"schemas":{"#.to_owned(),
            format!(r#"}},"securitySchemes":{SECURITY}}}}}"#),
        ],
    };
    [head.as_bytes(), &paths, middle.as_bytes(), &definitions, tail.as_bytes()].concat()
}

fn put_json_entry(out: &mut Vec<u8>, name: &str, value: &Value) {
    let separator = if out.is_empty() { "" } else { "," };
    out.extend_from_slice(format!("{separator}{}:{value}", Value::from(name)).as_bytes());
}
