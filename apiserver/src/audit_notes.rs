//! What the handling of a request leaves for its audit event.

use std::{collections::BTreeMap, sync::Arc};

use parking_lot::Mutex;

/// Shared by all clones of a request's context. The default belongs to a request that is not audited, and ignores everything.
#[derive(Clone, Debug, Default)]
pub struct AuditNotes(Option<Arc<Mutex<BTreeMap<String, String>>>>);

impl AuditNotes {
    /// Whether the request is audited. Ask before building a costly annotation.
    pub fn is_on(&self) -> bool {
        self.0.is_some()
    }

    /// Adds an annotation to the audit event. The first value of a key stays.
    pub fn annotate(&self, key: &str, value: &str) {
        if let Some(notes) = &self.0 {
            notes.lock().entry(key.to_owned()).or_insert_with(|| value.to_owned());
        }
    }
}

/// The notes are no part of a caller's identity.
impl PartialEq for AuditNotes {
    fn eq(&self, _: &Self) -> bool {
        true
    }
}

impl Eq for AuditNotes {}
