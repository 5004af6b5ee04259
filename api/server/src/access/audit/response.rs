//! Reads back what the client gets, so that the event shows tables, errors and protobuf without a hook in each of them.

use bytes::Bytes;
use http::{Response, header};
use http_body_util::BodyExt;
use serde_json::Value;
use trireme_schema::{
    parse::{SIZE_LIMIT_BYTES, parse_json, parse_yaml},
    protobuf,
};

use crate::{
    caller::audit_notes::{Detail, Level},
    http::{body, body::ResponseBody, respond::DocumentLength},
};

/// A `Status` that reports a success is shorter than this.
const SUCCESS_LIMIT_BYTES: usize = 1024;

/// A copy of the body of a response.
pub struct Document {
    pub bytes: Bytes,
    decode: fn(&[u8]) -> Option<Value>,
}

impl Document {
    /// `None` for a stream, and for a document that is too large, or that an event of this level does not need.
    pub async fn from_response(response: &mut Response<ResponseBody>, level: Level) -> Option<Self> {
        let is_needed = level == Level::RequestResponse || !response.status().is_success();
        let limit = if is_needed { SIZE_LIMIT_BYTES } else { SUCCESS_LIMIT_BYTES };
        response.extensions().get().filter(|DocumentLength(length)| *length <= limit)?;
        let decode: fn(&[u8]) -> _ = match response.headers().get(header::CONTENT_TYPE)?.to_str().ok()? {
            "application/json" => |bytes| Some(parse_json(bytes).ok()?.value),
            "application/yaml" => |bytes| Some(parse_yaml(bytes).ok()?.value),
            protobuf::MEDIA_TYPE => |bytes| protobuf::decode(bytes, ("", "")).ok(),
            _ => return None,
        };
        // The body is in memory, so this neither waits nor fails.
        let bytes = response.body_mut().collect().await.ok()?.to_bytes();
        *response.body_mut() = body::full(bytes.clone());
        (is_needed || String::from_utf8_lossy(&bytes).contains("Success")).then_some(Self { bytes, decode })
    }

    /// The document if it is a `Status`, or else null, and its JSON if the event shows it.
    pub fn read(self, detail: Detail) -> (Value, Option<Bytes>) {
        let Some(value) = (self.decode)(&self.bytes) else { return (Value::Null, None) };
        let status = if value["kind"] == "Status" && value["apiVersion"] == "v1" { value.clone() } else { Value::Null };
        (status, (detail.level == Level::RequestResponse).then(|| detail.encode(value)))
    }
}
