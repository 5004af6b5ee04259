//! The fields of requests for certificates.

use serde_json::Value;
use trireme_schema::{json::Json, normalize::decode_base64};

/// The content of a field that is base64 in JSON.
pub fn bytes(field: &Value) -> Vec<u8> {
    decode_base64(field.text()).unwrap_or_default()
}
