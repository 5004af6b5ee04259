//! What the handling of a request leaves for its audit event.

use std::{collections::BTreeMap, sync::Arc};

use bytes::Bytes;
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use serde_json::Value;
use trireme_schema::{json::Json, managed::MANAGED_FIELDS};

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Deserialize, Serialize)]
pub enum Level {
    None,
    Metadata,
    Request,
    RequestResponse,
}

/// How much of a request is recorded.
#[derive(Clone, Copy, Debug)]
pub struct Detail {
    pub level: Level,
    pub omits_managed_fields: bool,
}

impl Detail {
    /// The JSON of an object, a list or a table.
    pub fn encode(self, mut value: Value) -> Bytes {
        if self.omits_managed_fields {
            value.remove_at(MANAGED_FIELDS);
            for (list, path) in [("items", MANAGED_FIELDS), ("rows", "object.metadata.managedFields")] {
                for item in value.items_mut(list).iter_mut() {
                    let _ = item.remove_at(path);
                }
            }
        }
        value.to_string().into()
    }
}

#[derive(Debug, Default)]
pub struct Notes {
    pub annotations: BTreeMap<String, String>,
    /// The fields of `objectRef` that the body has.
    pub reference: Vec<(&'static str, String)>,
    pub request_json: Option<Bytes>,
}

/// Shared by all clones of a request's context. The default belongs to a request that is not audited, and ignores everything.
#[derive(Clone, Debug, Default)]
pub struct AuditNotes(Option<Arc<(Detail, Mutex<Notes>)>>);

impl AuditNotes {
    pub(crate) fn new(detail: Detail) -> Self {
        Self(Some(Arc::new((detail, Mutex::default()))))
    }

    /// Whether the request is audited. Ask before building a costly annotation.
    pub(crate) fn is_on(&self) -> bool {
        self.0.is_some()
    }

    pub(crate) fn level(&self) -> Level {
        self.0.as_deref().map_or(Level::None, |(detail, _)| detail.level)
    }

    /// Adds an annotation to the audit event. The first value of a key stays.
    pub(crate) fn annotate(&self, key: &str, value: &str) {
        if let Some((_, notes)) = self.0.as_deref() {
            notes.lock().annotations.entry(key.to_owned()).or_insert_with(|| value.to_owned());
        }
    }

    /// The decoded object in the body. It also gives the event of a creation its name.
    pub(crate) fn note_object(&self, object: &Value) {
        let Some((detail, notes)) = self.0.as_deref() else { return };
        let json = (detail.level >= Level::Request).then(|| detail.encode(object.clone()));
        let reference =
            ["namespace", "name", "uid", "resourceVersion"].map(|field| (field, object["metadata"][field].text().to_owned()));
        let mut notes = notes.lock();
        (notes.reference, notes.request_json) = (reference.into(), json);
    }

    /// A body that is no object: a patch, or options.
    pub(crate) fn note_body(&self, body: &Value) {
        if let Some((_, notes)) = self.0.as_deref().filter(|(detail, _)| detail.level >= Level::Request) {
            notes.lock().request_json = Some(body.to_string().into());
        }
    }

    /// What was noted since the last call.
    pub(crate) fn take(&self) -> Notes {
        self.0.as_deref().map(|(_, notes)| std::mem::take(&mut *notes.lock())).unwrap_or_default()
    }
}

/// The notes are no part of a caller's identity.
impl PartialEq for AuditNotes {
    fn eq(&self, _: &Self) -> bool {
        true
    }
}

impl Eq for AuditNotes {}
