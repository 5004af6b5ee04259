//! `v1.Status`: the errors that clients get, as in Kubernetes (`k8s.io/apimachinery/pkg/api/errors`).

use serde_json::{Value, json};
use trireme_primitives::field::FieldError;

use crate::registry::Resource;

/// The maximum number of field errors in a Status. An object of 3 MiB can have a million.
const FIELD_ERRORS_LIMIT: usize = 1000;

/// An error with its HTTP status code, machine-readable reason and details.
#[derive(Clone, Debug, PartialEq, thiserror::Error)]
#[error("{message}")]
pub struct Status {
    pub code: u16,
    pub reason: Reason,
    /// What a webhook gave as the reason of its refusal. Clients get it in place of `reason`.
    pub foreign_reason: Option<Box<str>>,
    pub message: String,
    pub details: Option<Details>,
    /// The token with which a client can continue its list when the old token has expired (`metadata.continue`).
    pub continue_token: Option<String>,
}

/// The names are those that clients get.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Reason {
    AlreadyExists,
    BadRequest,
    Conflict,
    Expired,
    Forbidden,
    InsufficientStorage,
    InternalError,
    Invalid,
    MethodNotAllowed,
    NotAcceptable,
    NotFound,
    RequestEntityTooLarge,
    ServiceUnavailable,
    Timeout,
    TooManyRequests,
    Unauthorized,
    UnsupportedMediaType,
    /// Left out of the response.
    Unknown,
}

/// The object that a [`Status`] refers to, and the causes of the error.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Details {
    pub name: String,
    pub group: String,
    /// A kind for the reason `Invalid`, and a plural for the others.
    pub kind: String,
    pub uid: String,
    pub causes: Vec<Cause>,
    pub retry_after_seconds: Option<u32>,
}

#[derive(Clone, Debug, Default, PartialEq)]
pub struct Cause {
    pub reason: String,
    pub message: String,
    pub field: String,
}

impl Status {
    pub fn new(code: u16, reason: Reason, message: impl Into<String>) -> Self {
        Self { code, reason, foreign_reason: None, message: message.into(), details: None, continue_token: None }
    }

    pub fn is_not_found(&self) -> bool {
        self.reason == Reason::NotFound
    }

    pub fn is_already_exists(&self) -> bool {
        self.reason == Reason::AlreadyExists
    }

    pub fn is_conflict(&self) -> bool {
        self.reason == Reason::Conflict
    }

    pub fn is_invalid(&self) -> bool {
        self.reason == Reason::Invalid
    }

    pub fn is_forbidden(&self) -> bool {
        self.reason == Reason::Forbidden
    }

    fn about(mut self, resource: &Resource, name: &str) -> Self {
        self.details = Some(Details {
            name: name.to_owned(),
            group: resource.group.to_string(),
            kind: resource.plural.to_string(),
            ..Details::default()
        });
        self
    }

    pub fn bad_request(message: impl Into<String>) -> Self {
        Self::new(400, Reason::BadRequest, message)
    }

    pub fn unauthorized() -> Self {
        Self::new(401, Reason::Unauthorized, "Unauthorized")
    }

    pub fn forbidden(resource: &Resource, name: &str, why: &str) -> Self {
        let message = format!("{} \"{name}\" is forbidden: {why}", resource.qualified_plural());
        Self::new(403, Reason::Forbidden, message).about(resource, name)
    }

    pub fn not_found(resource: &Resource, name: &str) -> Self {
        Self::new(404, Reason::NotFound, format!("{} \"{name}\" not found", resource.qualified_plural())).about(resource, name)
    }

    /// The path or the kind does not exist.
    pub fn unknown_path() -> Self {
        let mut status = Self::new(404, Reason::NotFound, "the server could not find the requested resource");
        status.details = Some(Details::default());
        status
    }

    pub fn method_not_allowed(message: impl Into<String>) -> Self {
        Self::new(405, Reason::MethodNotAllowed, message)
    }

    pub fn already_exists(resource: &Resource, name: &str) -> Self {
        let message = format!("{} \"{name}\" already exists", resource.qualified_plural());
        Self::new(409, Reason::AlreadyExists, message).about(resource, name)
    }

    pub fn conflict(resource: &Resource, name: &str, why: &str) -> Self {
        let message = format!("Operation cannot be fulfilled on {} \"{name}\": {why}", resource.qualified_plural());
        Self::new(409, Reason::Conflict, message).about(resource, name)
    }

    /// The update has an old `resourceVersion`.
    pub fn stale(resource: &Resource, name: &str) -> Self {
        let why = "the object has been modified; please apply your changes to the latest version and try again";
        Self::conflict(resource, name, why)
    }

    /// The resourceVersion has been compacted.
    pub fn expired(message: impl Into<String>) -> Self {
        Self::new(410, Reason::Expired, message)
    }

    pub fn too_large(message: impl Into<String>) -> Self {
        Self::new(413, Reason::RequestEntityTooLarge, message)
    }

    pub fn unsupported_media_type(message: impl Into<String>) -> Self {
        Self::new(415, Reason::UnsupportedMediaType, message)
    }

    pub fn not_acceptable(message: impl Into<String>) -> Self {
        Self::new(406, Reason::NotAcceptable, message)
    }

    pub fn invalid(resource: &Resource, name: &str, errors: &[FieldError]) -> Self {
        Self::invalid_kind(&resource.group, &resource.kind, name, errors)
    }

    /// The same for a kind without a resource, such as options, a Scale or a Binding.
    pub fn invalid_kind(group: &str, kind: &str, name: &str, errors: &[FieldError]) -> Self {
        let all = join_errors(errors);
        let qualified = if group.is_empty() { kind.to_owned() } else { format!("{kind}.{group}") };
        let mut status = Self::new(422, Reason::Invalid, format!("{qualified} \"{name}\" is invalid: {all}"));
        status.details = Some(Details {
            name: name.to_owned(),
            group: group.to_owned(),
            kind: kind.to_owned(),
            causes: errors
                .iter()
                .take(FIELD_ERRORS_LIMIT)
                .map(|error| Cause {
                    reason: error.kind.reason().to_owned(),
                    message: error.message(),
                    field: error.path.clone(),
                })
                .collect(),
            ..Details::default()
        });
        status
    }

    pub fn too_many_requests(message: impl Into<String>, retry_after_seconds: u32) -> Self {
        let mut status = Self::new(429, Reason::TooManyRequests, message);
        status.details = Some(Details { retry_after_seconds: Some(retry_after_seconds), ..Details::default() });
        status
    }

    pub fn internal(message: impl Into<String>) -> Self {
        Self::new(500, Reason::InternalError, message)
    }

    /// With the message and the cause that Kubernetes makes of any error (`NewInternalError`).
    pub fn internal_error(why: impl std::fmt::Display) -> Self {
        let causes = vec![Cause { message: why.to_string(), ..Cause::default() }];
        Self {
            details: Some(Details { causes, ..Details::default() }),
            ..Self::internal(format!("Internal error occurred: {why}"))
        }
    }

    pub fn unavailable(message: impl Into<String>) -> Self {
        Self::new(503, Reason::ServiceUnavailable, message)
    }

    pub fn timeout(message: impl Into<String>) -> Self {
        Self::new(504, Reason::Timeout, message)
    }

    /// The disk is full.
    pub fn no_space(message: impl Into<String>) -> Self {
        Self::new(507, Reason::InsufficientStorage, message)
    }

    pub fn to_json(&self) -> Value {
        let mut body = json!({
            "kind": "Status",
            "apiVersion": "v1",
            "metadata": self.continue_token.as_ref().map_or_else(|| json!({}), |token| json!({ "continue": token })),
            "status": "Failure",
            "message": self.message,
            "code": self.code,
        });
        if let Some(reason) = &self.foreign_reason {
            body["reason"] = json!(reason);
        } else if self.reason != Reason::Unknown {
            body["reason"] = format!("{:?}", self.reason).into();
        }
        if let Some(details) = &self.details {
            body["details"] = details.to_json();
        }
        body
    }
}

/// Several errors in one message.
pub(crate) fn join_errors(errors: &[FieldError]) -> String {
    let (errors, others) = errors.split_at(errors.len().min(FIELD_ERRORS_LIMIT));
    let mut listed: Vec<String> = errors.iter().map(ToString::to_string).collect();
    if !others.is_empty() {
        listed.push(format!("and {} more", others.len()));
    }
    if listed.len() == 1 { listed[0].clone() } else { format!("[{}]", listed.join(", ")) }
}

impl Details {
    fn to_json(&self) -> Value {
        let mut object = serde_json::Map::new();
        for (key, text) in [("name", &self.name), ("group", &self.group), ("kind", &self.kind), ("uid", &self.uid)] {
            if !text.is_empty() {
                object.insert(key.to_owned(), json!(text));
            }
        }
        if !self.causes.is_empty() {
            let causes =
                self.causes.iter().map(|cause| json!({ "reason": cause.reason, "message": cause.message, "field": cause.field }));
            object.insert("causes".to_owned(), causes.collect());
        }
        if let Some(seconds) = self.retry_after_seconds {
            object.insert("retryAfterSeconds".to_owned(), json!(seconds));
        }
        Value::Object(object)
    }
}
