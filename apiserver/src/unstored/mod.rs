//! Kinds whose objects are not stored. The server answers each request itself.

use trireme_kinds::registry::Resource;

use crate::subresource::handler::DocumentHandler;

/// The plural, the verb, and its handler.
static HANDLERS: &[(&str, &str, DocumentHandler)] = &[];

pub fn find(resource: &Resource, verb: &str) -> Option<DocumentHandler> {
    HANDLERS.iter().find(|(plural, known, _)| resource.plural == *plural && verb == *known).map(|(_, _, handler)| *handler)
}
