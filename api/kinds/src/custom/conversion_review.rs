//! The requests to a conversion webhook, and the checks of its responses. The API server makes the call.

use std::sync::Arc;

use serde_json::{Value, json};
use trireme_primitives::field::FieldError;
use trireme_schema::{
    json::Json,
    managed::go_type,
    parse::{DecodeError, parse_json},
    raw,
};

use crate::{
    registry::{ConversionError, ConversionWebhook, Resource, split_api_version},
    status::join_errors,
    validation::Findings,
};

const KIND: &str = "ConversionReview";
const V1: &str = "apiextensions.k8s.io/v1";

/// One call of a webhook.
pub struct ConversionReview<Object> {
    /// Any version of the kind.
    pub resource: Arc<Resource>,
    pub webhook: ConversionWebhook,
    pub uid: String,
    /// As JSON.
    pub objects: Vec<Object>,
    pub desired_api_version: String,
}

/// Why a conversion webhook did not convert the objects. The client gets the message.
#[derive(Debug, thiserror::Error)]
#[error("conversion webhook for {api_version}, Kind={kind} {problem}")]
pub struct ReviewError {
    /// The version of the original object that the problem concerns, or of the first object.
    api_version: String,
    kind: String,
    problem: Box<ReviewProblem>,
}

/// The stage at which a review failed.
#[derive(Debug, thiserror::Error)]
enum ReviewProblem {
    /// Holds the message of the caller's HTTP client.
    #[error("failed: {0}")]
    Call(String),
    #[error("failed: {0}")]
    Response(ResponseError),
    #[error("returned {returned} objects, expected {expected}")]
    ObjectCount { returned: usize, expected: usize },
    #[error("returned invalid {0}")]
    Object(ObjectError),
}

/// What is wrong with the response as a whole.
#[derive(Debug, thiserror::Error)]
enum ResponseError {
    #[error("the response is not a {KIND}: {0}")]
    NotJson(serde_json::Error),
    #[error("expected webhook response of {V1}, Kind={KIND}, got {group}/{version}, Kind={kind}")]
    WrongKind { group: String, version: String, kind: String },
    #[error("no response provided")]
    Missing,
    #[error("the response is not a {KIND}: its `response` field is not an object")]
    NotAnObject,
    #[error("expected response.uid={expected:?}, got {received:?}")]
    WrongUid { expected: String, received: String },
    #[error("response.result.status was '{status}', not 'Success'")]
    Unsuccessful { status: String },
    /// Holds the webhook's own message.
    #[error("{0}")]
    Refused(String),
}

/// What is wrong with one converted object.
#[derive(Debug, thiserror::Error)]
enum ObjectError {
    #[error("object at index {position}: {error}")]
    Unparsable { position: usize, error: DecodeError },
    #[error("object at index {position}: invalid {name} (expected {expected}, received {received})")]
    WrongType { position: usize, name: &'static str, expected: String, received: String },
    #[error("object: must have the same {name}: {before} != {after}")]
    ChangedIdentity { name: &'static str, before: String, after: String },
    #[error("metadata: {0}")]
    Metadata(MetadataError),
    #[error("object at index {position}: {error}")]
    Unprunable { position: usize, error: ConversionError },
}

/// What is wrong with the labels or annotations of a converted object.
#[derive(Debug, thiserror::Error)]
enum MetadataError {
    #[error("invalid metadata.{name} of type {found} in converted object")]
    NotAMap { name: &'static str, found: &'static str },
    #[error("metadata.{name}[{key}] must be a string, but is {found} in converted object")]
    NotAString { name: &'static str, key: String, found: &'static str },
    #[error("{}", join_errors(.0))]
    Invalid(Vec<FieldError>),
}

pub(super) fn webhook_of(spec: &Value) -> Option<ConversionWebhook> {
    let webhook = spec["conversion"].get("webhook")?;
    let version = webhook["conversionReviewVersions"].texts().find(|version| matches!(*version, "v1" | "v1beta1"))?;
    let review_api_version = format!("apiextensions.k8s.io/{version}");
    Some(ConversionWebhook { client_config: Arc::new(webhook["clientConfig"].clone()), review_api_version })
}

impl<Object: AsRef<[u8]>> ConversionReview<Object> {
    pub fn request(&self) -> Vec<u8> {
        let [version, uid, desired] =
            [&self.webhook.review_api_version, &self.uid, &self.desired_api_version].map(|text| json!(text));
        let head = format!(r#"{{"kind":"{KIND}","apiVersion":{version},"request":{{"uid":{uid},"desiredAPIVersion":{desired},"#);
        let objects = self.objects.iter().map(AsRef::as_ref).collect::<Vec<_>>().join(&b',');
        // Kubernetes sends an empty response, and some webhooks fill it in.
        let tail = br#"]},"response":{"uid":"","convertedObjects":null,"result":{"metadata":{}}}}"#;
        [head.as_bytes(), br#""objects":["#, &objects, tail].concat()
    }

    /// Checks and prunes the objects in the response, and maps each with `keep`. The first invalid object fails the whole review.
    pub fn read<T>(&self, response: &[u8], mut keep: impl FnMut(Value) -> T) -> Result<Vec<T>, ReviewError> {
        let converted = self.unpack(response).map_err(|error| self.error(0, ReviewProblem::Response(error)))?;
        if converted.len() != self.objects.len() {
            return Err(self.error(0, ReviewProblem::ObjectCount { returned: converted.len(), expected: self.objects.len() }));
        }
        let mut kept = Vec::with_capacity(converted.len());
        for (position, object) in converted.iter().enumerate() {
            let checked = self.check(position, object).map_err(|error| self.error(position, ReviewProblem::Object(error)))?;
            kept.push(keep(checked));
        }
        Ok(kept)
    }

    /// The error for a call that produced no response.
    pub fn call_failed(&self, cause: &dyn std::error::Error) -> ReviewError {
        self.error(0, ReviewProblem::Call(cause.to_string()))
    }

    fn original(&self, position: usize) -> Value {
        self.objects.get(position).and_then(|json| serde_json::from_slice(json.as_ref()).ok()).unwrap_or_default()
    }

    fn error(&self, position: usize, problem: ReviewProblem) -> ReviewError {
        let api_version = self.original(position)["apiVersion"].text().to_owned();
        ReviewError { api_version, kind: self.resource.kind.clone(), problem: Box::new(problem) }
    }

    /// The objects in the response. They are parsed one by one later, so that each has the limits of a request.
    fn unpack<'a>(&self, reply: &'a [u8]) -> Result<Vec<&'a [u8]>, ResponseError> {
        raw::check(reply).map_err(ResponseError::NotJson)?;
        // Kubernetes never checked the kind and the UID in v1beta1.
        let is_strict = self.webhook.review_api_version == V1;
        let api_version = parsed(reply, "apiVersion");
        let kind = parsed(reply, "kind");
        if is_strict && (api_version != V1 || kind != KIND) {
            let (group, version) = split_api_version(api_version.text());
            return Err(ResponseError::WrongKind {
                group: group.to_owned(),
                version: version.to_owned(),
                kind: kind.text().to_owned(),
            });
        }
        let response = raw::member(reply, "response").filter(|response| *response != b"null").ok_or(ResponseError::Missing)?;
        if !response.starts_with(b"{") {
            return Err(ResponseError::NotAnObject);
        }
        let uid = parsed(response, "uid");
        let result = parsed(response, "result");
        if is_strict && uid != *self.uid {
            return Err(ResponseError::WrongUid { expected: self.uid.clone(), received: uid.text().to_owned() });
        }
        match (result["status"].text(), result["message"].text()) {
            ("Success", _) => Ok(raw::items(raw::member(response, "convertedObjects").unwrap_or_default()).collect()),
            (status, "") => Err(ResponseError::Unsuccessful { status: status.to_owned() }),
            (_, message) => Err(ResponseError::Refused(message.to_owned())),
        }
    }

    fn check(&self, position: usize, converted: &[u8]) -> Result<Value, ObjectError> {
        let original = self.original(position);
        let mut converted = parse_json(converted).map_err(|error| ObjectError::Unparsable { position, error })?.value;
        for (name, field, expected) in
            [("groupVersion", "apiVersion", &*self.desired_api_version), ("kind", "kind", original["kind"].text())]
        {
            if converted[field] != expected {
                let received = converted[field].text().to_owned();
                return Err(ObjectError::WrongType { position, name, expected: expected.to_owned(), received });
            }
        }
        for (name, field) in [("name", "name"), ("namespace", "namespace"), ("UID", "uid")] {
            let [before, after] = [&original, &converted].map(|object| object["metadata"][field].text());
            if before != after {
                return Err(ObjectError::ChangedIdentity { name, before: before.to_owned(), after: after.to_owned() });
            }
        }
        let metadata = restored_metadata(&original["metadata"], &converted).map_err(ObjectError::Metadata)?;
        converted.set("metadata", metadata);
        self.resource.behaviour.prune_converted(&mut converted).map_err(|error| ObjectError::Unprunable { position, error })?;
        Ok(converted)
    }
}

fn parsed(object: &[u8], name: &str) -> Value {
    raw::member(object, name).and_then(|json| parse_json(json).ok()).map(|parsed| parsed.value).unwrap_or_default()
}

/// The original metadata with the labels and annotations of the converted object.
fn restored_metadata(original: &Value, converted: &Value) -> Result<Value, MetadataError> {
    let mut restored = original.clone();
    let findings = Findings::default();
    let metadata = findings.root(converted).at("metadata");
    for name in ["labels", "annotations"].into_iter().filter(|name| metadata[name] != original[name]) {
        let map = &converted["metadata"][name];
        if !map.is_null() && !map.is_object() {
            return Err(MetadataError::NotAMap { name, found: go_type(map) });
        }
        if let Some((key, value)) = map.entries().find(|(_, value)| !value.is_string()) {
            return Err(MetadataError::NotAString { name, key: key.clone(), found: go_type(value) });
        }
        // The singular is Kubernetes' own.
        if name == "labels" {
            metadata.at(name).labels()
        } else {
            metadata.shown_as("annotation").with(map).annotations()
        }
        restored.copy_from(&converted["metadata"], name);
    }
    drop(metadata);
    findings.into_result().map(|_| restored).map_err(MetadataError::Invalid)
}
