//! Encodes the events of one watch in the form that its client accepts.

use std::sync::Arc;

use bytes::Bytes;
use serde_json::{Value, json};
use trireme_kinds::{registry::Resource, status::Status};
use trireme_primitives::clock::Clock;
use trireme_schema::{json::Json, protobuf};

use super::{
    chunks::Chunker,
    negotiate::{Accepted, Encoding, Form},
    table,
    table::IncludeObject,
};
use crate::objects::{cache::CachedObject, form};

pub struct WatchFrames {
    resource: Arc<Resource>,
    accepted: Accepted,
    include: IncludeObject,
    clock: Arc<dyn Clock>,
    /// Only the first event of a table has its columns.
    has_sent_columns: bool,
    pub encoded: Chunker,
}

impl WatchFrames {
    pub fn new(resource: Arc<Resource>, accepted: Accepted, include: IncludeObject, clock: Arc<dyn Clock>) -> Self {
        Self { resource, accepted, include, clock, has_sent_columns: false, encoded: Chunker::default() }
    }

    pub fn content_type(&self) -> &'static str {
        if self.is_protobuf() { "application/vnd.kubernetes.protobuf;stream=watch" } else { "application/json" }
    }

    fn is_protobuf(&self) -> bool {
        self.accepted.encoding == Encoding::Protobuf
    }

    /// # Errors
    /// When the object cannot be converted to the version of the watch.
    pub fn add_object(&mut self, event_type: &str, object: &CachedObject) -> Result<(), Status> {
        let bytes = object.form(&self.resource, self.accepted.format())?;
        match self.accepted.form {
            form if self.is_protobuf() => {
                let (api_version, kind) = form.kind(&self.resource);
                let head = protobuf::body_head(&api_version, kind, bytes.len());
                self.encoded.copy(&protobuf::watch_frame_head(event_type, head.len() + bytes.len() + protobuf::BODY_TAIL.len()));
                self.encoded.copy(&head);
                self.encoded.push(&bytes);
                self.encoded.copy(protobuf::BODY_TAIL);
            }
            Form::Full => self.add_json(event_type, &bytes),
            Form::Metadata { version } => self.add_json(event_type, &form::partial_metadata(&bytes, version).into()),
            Form::Table { version } => self.add_table(event_type, &bytes, version),
        }
        Ok(())
    }

    fn add_table(&mut self, event_type: &str, object: &[u8], version: &str) {
        let mut table = table::of_object(&self.resource, object, self.include, self.clock.now(), version);
        if std::mem::replace(&mut self.has_sent_columns, true) {
            table.set("columnDefinitions", Value::Null);
        }
        self.add_value(event_type, &table);
    }

    pub fn add_bookmark(&mut self, metadata: Value) {
        let object_in = |form: Form| {
            let (api_version, kind) = form.kind(&self.resource);
            json!({ "kind": kind, "apiVersion": api_version, "metadata": metadata })
        };
        match self.accepted.form {
            // Its row carries the annotation that ends the initial events.
            Form::Table { version } => self.add_table("BOOKMARK", &form::to_json(&object_in(Form::Full)), version),
            form => self.add_value("BOOKMARK", &object_in(form)),
        }
    }

    pub fn add_error(&mut self, status: &Status) {
        self.add_value("ERROR", &status.to_json());
    }

    fn add_value(&mut self, event_type: &str, object: &Value) {
        if !self.is_protobuf() {
            return self.add_json(event_type, &form::to_json(object).into());
        }
        // Negotiation chooses protobuf only for kinds that have it.
        let body = protobuf::encode(object).unwrap_or_default();
        self.encoded.copy(&protobuf::watch_frame_head(event_type, body.len()));
        self.encoded.copy(&body);
    }

    fn add_json(&mut self, event_type: &str, object: &Bytes) {
        for part in ["{\"type\":\"", event_type, "\",\"object\":"].iter() {
            self.encoded.copy(part.as_bytes());
        }
        self.encoded.push(object);
        self.encoded.copy(b"}\n");
    }
}
