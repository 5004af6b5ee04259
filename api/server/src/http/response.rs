//! The response of a verb, before it is encoded for the client.

use std::sync::Arc;

use bytes::Bytes;
use serde_json::Value;
use trireme_kinds::registry::Resource;
use trireme_storage::model::Revision;

use super::body::ResponseBody;
use crate::objects::cache::CachedObject;

pub enum ApiResponse {
    /// An object of a resource, as JSON with its resourceVersion. The client may get it as a Table, or only its metadata.
    Object { code: u16, resource: Arc<Resource>, json: Bytes },
    /// A list of a resource's objects.
    List(ListResponse),
    /// An object that has only one form, such as a Scale, a Status or a discovery document.
    Value { code: u16, value: Value },
    /// A stream, such as a watch or a log.
    Stream { content_type: &'static str, body: ResponseBody },
    /// A complete HTTP response.
    Response(http::Response<ResponseBody>),
}

/// A page of objects.
pub struct ListResponse {
    pub resource: Arc<Resource>,
    pub objects: Vec<Arc<CachedObject>>,
    pub revision: Revision,
    /// The token for the next page.
    pub continue_token: Option<String>,
    /// How many objects come after this page, if that is known.
    pub remaining: Option<u64>,
}

impl ApiResponse {
    pub fn object(code: u16, resource: &Arc<Resource>, json: Bytes) -> Self {
        Self::Object { code, resource: resource.clone(), json }
    }
}

/// A `v1.Status` with the status `Success`.
pub fn success(code: u16, details: Option<Value>) -> ApiResponse {
    let mut value = serde_json::json!({ "kind": "Status", "apiVersion": "v1", "metadata": {}, "status": "Success" });
    if code == 201 {
        value["code"] = serde_json::json!(201);
    }
    if let Some(details) = details {
        value["details"] = details;
    }
    ApiResponse::Value { code, value }
}
