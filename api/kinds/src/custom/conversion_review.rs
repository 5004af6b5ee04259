//! The requests to a conversion webhook, and the checks of its responses. The API server makes the call.

use std::sync::Arc;

use serde_json::{Value, json};
use trireme_schema::{json::Json, managed::go_type, parse::parse_json, raw};

use crate::{
    registry::{ConversionWebhook, Resource, split_api_version},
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

    /// Checks and prunes the objects in the response, and maps each with `keep`. The error is the message for the client.
    pub fn read<T>(&self, response: Result<&[u8], String>, mut keep: impl FnMut(Value) -> T) -> Result<Vec<T>, String> {
        let converted =
            response.and_then(|response| self.unpack(response)).map_err(|why| self.error(0, &format!("failed: {why}")))?;
        if converted.len() != self.objects.len() {
            return Err(self.error(0, &format!("returned {} objects, expected {}", converted.len(), self.objects.len())));
        }
        let checked = converted.iter().enumerate().map(|(position, object)| {
            self.check(position, object).map(&mut keep).map_err(|why| self.error(position, &format!("returned invalid {why}")))
        });
        checked.collect()
    }

    fn original(&self, position: usize) -> Value {
        self.objects.get(position).and_then(|json| serde_json::from_slice(json.as_ref()).ok()).unwrap_or_default()
    }

    fn error(&self, position: usize, what: &str) -> String {
        format!("conversion webhook for {}, Kind={} {what}", self.original(position)["apiVersion"].text(), self.resource.kind)
    }

    /// The objects in the response. They are parsed one by one later, so that each has the limits of a request.
    fn unpack<'a>(&self, reply: &'a [u8]) -> Result<Vec<&'a [u8]>, String> {
        raw::check(reply).map_err(|error| format!("the response is not a {KIND}: {error}"))?;
        // Kubernetes never checked the kind and the UID in v1beta1.
        let is_strict = self.webhook.review_api_version == V1;
        let api_version = parsed(reply, "apiVersion");
        let kind = parsed(reply, "kind");
        if is_strict && (api_version != V1 || kind != KIND) {
            let (group, version) = split_api_version(api_version.text());
            return Err(format!("expected webhook response of {V1}, Kind={KIND}, got {group}/{version}, Kind={}", kind.text()));
        }
        let response = raw::member(reply, "response").filter(|response| *response != b"null").ok_or("no response provided")?;
        if !response.starts_with(b"{") {
            return Err(format!("the response is not a {KIND}: its `response` field is not an object"));
        }
        let uid = parsed(response, "uid");
        let result = parsed(response, "result");
        if is_strict && uid != *self.uid {
            return Err(format!("expected response.uid={:?}, got {:?}", self.uid, uid.text()));
        }
        match (result["status"].text(), result["message"].text()) {
            ("Success", _) => Ok(raw::items(raw::member(response, "convertedObjects").unwrap_or_default()).collect()),
            (status, "") => Err(format!("response.result.status was '{status}', not 'Success'")),
            (_, message) => Err(message.to_owned()),
        }
    }

    fn check(&self, position: usize, converted: &[u8]) -> Result<Value, String> {
        let original = self.original(position);
        let place = format!("object at index {position}");
        let mut converted = parse_json(converted).map_err(|error| format!("{place}: {error}"))?.value;
        for (name, field, expected) in
            [("groupVersion", "apiVersion", &*self.desired_api_version), ("kind", "kind", original["kind"].text())]
        {
            if converted[field] != expected {
                return Err(format!("{place}: invalid {name} (expected {expected}, received {})", converted[field].text()));
            }
        }
        for (name, field) in [("name", "name"), ("namespace", "namespace"), ("UID", "uid")] {
            let [before, after] = [&original, &converted].map(|object| object["metadata"][field].text());
            if before != after {
                return Err(format!("object: must have the same {name}: {before} != {after}"));
            }
        }
        let metadata = restored_metadata(&original["metadata"], &converted).map_err(|why| format!("metadata: {why}"))?;
        converted.set("metadata", metadata);
        self.resource.behaviour.prune_converted(&mut converted).map_err(|why| format!("{place}: {why}"))?;
        Ok(converted)
    }
}

fn parsed(object: &[u8], name: &str) -> Value {
    raw::member(object, name).and_then(|json| parse_json(json).ok()).map(|parsed| parsed.value).unwrap_or_default()
}

/// The original metadata with the labels and annotations of the converted object.
fn restored_metadata(original: &Value, converted: &Value) -> Result<Value, String> {
    let mut restored = original.clone();
    let findings = Findings::default();
    let metadata = findings.root(converted).at("metadata");
    for name in ["labels", "annotations"].into_iter().filter(|name| metadata[name] != original[name]) {
        let map = &converted["metadata"][name];
        if !map.is_null() && !map.is_object() {
            return Err(format!("invalid metadata.{name} of type {} in converted object", go_type(map)));
        }
        if let Some((key, value)) = map.entries().find(|(_, value)| !value.is_string()) {
            return Err(format!("metadata.{name}[{key}] must be a string, but is {} in converted object", go_type(value)));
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
    findings.into_result().map(|_| restored).map_err(|errors| join_errors(&errors))
}
