//! `application/vnd.kubernetes.protobuf`: converts between JSON and protobuf by the table of types.
//!
//! A body is `k8s\0` and a `runtime.Unknown`, which has the kind and the object's own message.

mod decode;
mod encode;
mod wire;

use serde_json::Value;

use self::wire::Reader;
pub use self::{
    encode::message,
    wire::{ProtobufError, put_bytes, put_double, put_header, put_integer, put_message},
};
use crate::{json::Json, normalize::normalize, types};

pub const MEDIA_TYPE: &str = "application/vnd.kubernetes.protobuf";
const MAGIC: &[u8] = b"k8s\0";
/// The end of every body: an empty `contentEncoding` and `contentType`.
pub const BODY_TAIL: &[u8] = &[0x1a, 0, 0x22, 0];

/// Decodes a body to a normalized object. `expected` is the apiVersion and kind of a body that names none.
pub fn decode(body: &[u8], expected: (&str, &str)) -> Result<Value, ProtobufError> {
    let envelope = body.strip_prefix(MAGIC).ok_or(ProtobufError::Magic)?;
    let type_meta = Reader::bytes_of(envelope, 1)?;
    let name = |number, expected: &str| match Reader::bytes_of(type_meta, number)? {
        [] => Ok(expected.to_owned()),
        given => Ok(String::from_utf8_lossy(given).into_owned()),
    };
    let api_version = name(1, expected.0)?;
    let kind = name(2, expected.1)?;
    let Some(object_type) = types::of_kind(&api_version, &kind) else {
        return Err(ProtobufError::Unsupported { api_version, kind });
    };
    let mut object = decode::message(&object_type, Reader::bytes_of(envelope, 2)?)?;
    normalize(&object_type, &mut object).map_err(|error| ProtobufError::Invalid(error.0))?;
    object.set("apiVersion", api_version);
    object.set("kind", kind);
    Ok(object)
}

/// Encodes an object as a body; `None` if its kind is not built in.
pub fn encode(object: &Value) -> Option<Vec<u8>> {
    let api_version = object["apiVersion"].text();
    let kind = object["kind"].text();
    Some(body(api_version, kind, &message(&types::of_kind(api_version, kind)?, object)))
}

/// The body with a message.
pub fn body(api_version: &str, kind: &str, message: &[u8]) -> Vec<u8> {
    [&body_head(api_version, kind, message.len()), message, BODY_TAIL].concat()
}

/// What a body has before its message.
pub fn body_head(api_version: &str, kind: &str, message_bytes: usize) -> Vec<u8> {
    let mut head = MAGIC.to_vec();
    put_message(&mut head, 1, |out| {
        put_bytes(out, 1, api_version.as_bytes());
        put_bytes(out, 2, kind.as_bytes());
    });
    put_header(&mut head, 2, message_bytes);
    head
}

/// What an event of a watch has before the body of its object: four bytes of length, and the start of a `WatchEvent`.
pub fn watch_frame_head(event_type: &str, body_bytes: usize) -> Vec<u8> {
    let mut event = Vec::new();
    let mut raw = Vec::new();
    put_header(&mut raw, 1, body_bytes);
    put_bytes(&mut event, 1, event_type.as_bytes());
    put_header(&mut event, 2, raw.len() + body_bytes);
    let length = u32::try_from(event.len() + raw.len() + body_bytes).unwrap_or(u32::MAX);
    [&length.to_be_bytes()[..], &event, &raw].concat()
}

/// The type and the body in a `WatchEvent`, for clients.
pub fn split_watch_event(event: &[u8]) -> Result<(&[u8], &[u8]), ProtobufError> {
    Ok((Reader::bytes_of(event, 1)?, Reader::bytes_of(Reader::bytes_of(event, 2)?, 1)?))
}
