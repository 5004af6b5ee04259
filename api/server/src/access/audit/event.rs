//! The `Event` of `audit.k8s.io/v1`, and its line in the log.

use std::net::IpAddr;

use bytes::Bytes;
use http::{HeaderValue, header, request::Parts};
use serde_json::{Value, json};
use trireme_schema::json::Json;

use super::policy::API_VERSION;
use crate::{
    access::authorization::Attributes,
    caller::{
        audit_notes::Notes,
        context::ClientAddress,
        user::{ANONYMOUS, UserInfo},
    },
    objects::form,
};

pub const TRUNCATED_ANNOTATION: &str = "audit.k8s.io/truncated";
/// For the user agent, as in Kubernetes, and for every text of a shortened event.
const TEXT_LIMIT_BYTES: usize = 1024;
const SHORTENED_LIST_ITEMS: usize = 64;
/// Fewer than [`SHORTENED_LIST_ITEMS`], so that a client cannot push its real address out of the list.
const FORWARDED_ADDRESSES_LIMIT: usize = 32;
/// Otherwise a few thousand requests with long paths or names, which anybody can send, would rotate all logs away.
const FIELDS_LIMIT_BYTES: usize = 16 * 1024;

pub struct Event {
    /// All but the two objects.
    pub fields: Value,
    request_json: Option<Bytes>,
    pub response_json: Option<Bytes>,
}

impl Event {
    /// `user` is `None` if authentication has failed.
    pub fn new(request: &Parts, attributes: &Attributes<'_>, user: Option<&UserInfo>) -> Self {
        let mut fields = json!({
            "kind": "Event",
            "apiVersion": API_VERSION,
            "requestURI": request.uri.path_and_query().map_or("", |uri| uri.as_str()),
            "verb": attributes.verb,
        });
        fields["user"] = user.map_or_else(|| json!({}), UserInfo::to_json);
        for address in source_addresses(request).iter() {
            fields.push("sourceIPs", address.to_string());
        }
        let texts = [
            ("userAgent", &*request.headers.get(header::USER_AGENT).map(header_text).unwrap_or_default()),
            ("objectRef.apiGroup", attributes.group),
            ("objectRef.apiVersion", attributes.version),
            ("objectRef.resource", attributes.resource),
            ("objectRef.subresource", attributes.subresource),
            ("objectRef.namespace", attributes.namespace),
            ("objectRef.name", attributes.name),
        ];
        for (path, text) in texts.into_iter().filter(|(_, text)| !text.is_empty()) {
            fields.set(path, text);
        }
        Self { fields, request_json: None, response_json: None }
    }

    pub fn add(&mut self, Notes { annotations, reference, request_json }: Notes) {
        for (key, value) in annotations {
            self.fields.set_entry("annotations", &key, value);
        }
        for (field, text) in reference.into_iter().filter(|(_, text)| !text.is_empty()) {
            self.fields.place("objectRef").set_default(field, text);
        }
        self.request_json = self.request_json.take().or(request_json);
    }

    /// `status` is the response if that is a `Status`, and null otherwise.
    pub fn set_status(&mut self, code: u16, status: &Value) {
        let mut summary = json!({ "metadata": {}, "code": code });
        for field in ["status", "message", "reason", "details"] {
            summary.copy_from(status, field);
        }
        // The error of a patch quotes the stored object.
        if matches!(code, 400 | 422) && self.fields["verb"] == "patch" && self.fields.at("objectRef.resource") == "secrets" {
            summary.remove_at("message");
            summary.remove_at("details.causes");
        }
        self.fields["responseStatus"] = summary;
    }

    pub fn line(&self) -> Bytes {
        let mut fields = form::to_json(&self.fields);
        if fields.len() > FIELDS_LIMIT_BYTES {
            if matches!(self.fields.at("user.username").text(), "" | ANONYMOUS) {
                return self.shortened_line();
            }
            // The objects and the command of an exec stay, or padding could hide what a user did.
            let mut short = shortened(&self.fields);
            if self.fields.at("objectRef.subresource") == "exec" {
                short.copy_from(&self.fields, "requestURI");
            }
            short.set_entry("annotations", TRUNCATED_ANNOTATION, "true");
            fields = form::to_json(&short);
        }
        let mut parts = vec![fields.strip_suffix(b"}").unwrap_or_default()];
        for (name, json) in [(",\"requestObject\":", &self.request_json), (",\"responseObject\":", &self.response_json)] {
            parts.extend(json.iter().flat_map(|json| [name.as_bytes(), json]));
        }
        parts.push(b"}\n");
        parts.concat().into()
    }

    /// Without the objects, and without the ends of long texts and lists.
    pub fn shortened_line(&self) -> Bytes {
        let mut fields = shortened(&self.fields);
        if self.request_json.is_some() || self.response_json.is_some() || fields != self.fields {
            fields.set_entry("annotations", TRUNCATED_ANNOTATION, "true");
        }
        [&form::to_json(&fields)[..], b"\n"].concat().into()
    }
}

fn shortened(value: &Value) -> Value {
    match value {
        Value::String(text) => truncated(text.as_bytes()).into(),
        Value::Array(items) => items.iter().take(SHORTENED_LIST_ITEMS).map(shortened).collect(),
        Value::Object(map) => {
            map.iter().take(SHORTENED_LIST_ITEMS).map(|(key, value)| (truncated(key.as_bytes()), shortened(value))).collect()
        }
        other => other.clone(),
    }
}

fn truncated(text: &[u8]) -> String {
    let (kept, mark) = if text.len() > TEXT_LIMIT_BYTES { (&text[..TEXT_LIMIT_BYTES], "...TRUNCATED") } else { (text, "") };
    String::from_utf8_lossy(kept).into_owned() + mark
}

pub fn header_text(value: &HeaderValue) -> String {
    truncated(value.as_bytes())
}

/// What proxies, or the client itself, claim. Only the last address is certain.
fn source_addresses(request: &Parts) -> Vec<IpAddr> {
    let text = |name| request.headers.get(name).and_then(|value| value.to_str().ok()).unwrap_or_default();
    let forwarded = text("x-forwarded-for").split(',').take(FORWARDED_ADDRESSES_LIMIT);
    let mut addresses: Vec<IpAddr> = forwarded.filter_map(|address| address.trim().parse().ok()).collect();
    addresses.extend(text("x-real-ip").parse::<IpAddr>().ok().filter(|address| !addresses.contains(address)));
    let peer = request.extensions.get().map(|ClientAddress(peer)| peer.ip().to_canonical());
    addresses.extend(peer.filter(|peer| addresses.last() != Some(peer)));
    addresses
}
