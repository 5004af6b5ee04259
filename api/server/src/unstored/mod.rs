//! Kinds whose objects are not stored. The server computes each response itself.

mod access_reviews;
mod components;
mod reviews;

use futures::FutureExt;
use trireme_kinds::registry::Resource;

use crate::{
    metrics_api::usage,
    subresource::{binding, handler::DocumentHandler},
};

/// The plural, the verb, and its handler.
static HANDLERS: &[(&str, &str, DocumentHandler)] = &[
    ("bindings", "create", |server, request| binding::bind(server, request).boxed()),
    ("componentstatuses", "get", |server, request| components::get(server, request).boxed()),
    ("componentstatuses", "list", |server, request| components::list(server, request).boxed()),
    ("localsubjectaccessreviews", "create", |server, request| access_reviews::access(server, request).boxed()),
    ("nodes", "get", |server, request| usage::get(&server.metrics_api, request).boxed()),
    ("nodes", "list", |server, request| usage::list(&server.metrics_api, request).boxed()),
    ("pods", "get", |server, request| usage::get(&server.metrics_api, request).boxed()),
    ("pods", "list", |server, request| usage::list(&server.metrics_api, request).boxed()),
    ("selfsubjectaccessreviews", "create", |server, request| access_reviews::access(server, request).boxed()),
    ("selfsubjectreviews", "create", |server, request| reviews::identity(server, request).boxed()),
    ("selfsubjectrulesreviews", "create", |server, request| access_reviews::rules(server, request).boxed()),
    ("subjectaccessreviews", "create", |server, request| access_reviews::access(server, request).boxed()),
    ("tokenreviews", "create", |server, request| reviews::token(server, request).boxed()),
];

pub fn find(resource: &Resource, verb: &str) -> Option<DocumentHandler> {
    HANDLERS.iter().find(|(plural, known, _)| resource.plural == *plural && verb == *known).map(|(_, _, handler)| *handler)
}
