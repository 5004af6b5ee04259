//! The OpenAPI documents of a server. Each is made when a client first asks for it, and then kept in memory.

use std::{collections::BTreeMap, sync::OnceLock};

use bytes::Bytes;
use serde_json::Value;
use trireme_kinds::{openapi, registry::Registry};

const JSON: &str = "application/json";
/// The content type of the version 2 document as protobuf. Old clients ask for `…spec.v2@v1.0+protobuf`. That is no valid media
/// type (RFC 9110 allows no `@` in a token), and kubectl 1.20 fails to parse it. Kubernetes answers with this type in both cases.
const V2_PROTOBUF: &str = "application/com.github.proto-openapi.spec.v2.v1.0+protobuf";

/// A document and the hash of its content.
pub struct Document {
    pub bytes: Bytes,
    pub hash: String,
    pub content_type: &'static str,
}

impl Document {
    pub fn new(bytes: Vec<u8>, content_type: &'static str) -> Self {
        Self { hash: openapi::document_hash(&bytes), bytes: bytes.into(), content_type }
    }

    fn json(value: &Value) -> Self {
        Self::new(value.to_string().into_bytes(), JSON)
    }
}

#[derive(Default)]
pub struct Documents {
    v2_json: OnceLock<Document>,
    v2_protobuf: OnceLock<Document>,
    /// The index, and the documents by their path below `/openapi/v3/`.
    v3: OnceLock<(Document, BTreeMap<String, Document>)>,
}

impl Documents {
    pub fn v2_json(&self, registry: &Registry, schemas: &Schemas) -> &Document {
        self.v2_json.get_or_init(|| Document::json(&openapi::v2(registry, schemas)))
    }

    pub fn v2_protobuf(&self, registry: &Registry, schemas: &Schemas) -> &Document {
        let make = || Document::new(openapi::v2_protobuf(&openapi::v2(registry, schemas)), V2_PROTOBUF);
        self.v2_protobuf.get_or_init(make)
    }

    /// The index of version 3, and the documents by their path below `/openapi/v3/`.
    pub fn v3(&self, registry: &Registry, schemas: &Schemas) -> &(Document, BTreeMap<String, Document>) {
        self.v3.get_or_init(|| {
            let mut documents = BTreeMap::new();
            for resource in registry.iter() {
                let path = if resource.group.is_empty() {
                    format!("api/{}", resource.version)
                } else {
                    format!("apis/{}/{}", resource.group, resource.version)
                };
                if documents.contains_key(&path) {
                    continue;
                }
                if let Some(document) = openapi::v3_group(registry, schemas, &resource.group, &resource.version) {
                    documents.insert(path, Document::json(&document));
                }
            }
            (Document::json(&openapi::v3_index(registry, schemas)), documents)
        })
    }
}
