//! The paths below `/openapi`.

pub mod documents;

use http::{HeaderValue, Response, StatusCode, header, request::Parts};
use serde_json::Value;
use trireme_kinds::{status::Status};

use self::documents::Document;
use crate::{
    ApiServer,
    answer::Answer,
    body::{self, ResponseBody},
    respond,
    router::Query,
};

/// A year. A document that is requested by its hash never changes.
const IMMUTABLE: &str = "public, max-age=31536000, immutable";

/// `/openapi/v2`, as protobuf for clients that ask for it, otherwise as JSON.
pub fn v2(server: &ApiServer, parts: &Parts) -> Answer {
    let accept = parts.headers.get(header::ACCEPT).and_then(|value| value.to_str().ok()).unwrap_or_default();
    let document = if accept.contains("proto-openapi.spec.v2") {
        server.openapi.v2_protobuf(&server.registry, &server.schemas)
    } else {
        server.openapi.v2_json(&server.registry, &server.schemas)
    };
    Answer::Response(serve(document, parts, None))
}

/// `/openapi/v3`
pub fn v3_index(server: &ApiServer, parts: &Parts) -> Answer {
    let (index, _) = server.openapi.v3(&server.registry, &server.schemas);
    Answer::Response(serve(index, parts, None))
}

/// `/openapi/v3/apis/<group>/<version>`. A client may cache the answer to the current `?hash=` without a limit.
///
/// # Errors
/// 404 for an unknown version.
pub fn v3(server: &ApiServer, path: &str, parts: &Parts, query: &Query) -> Result<Answer, Status> {
    let (_, documents) = server.openapi.v3(&server.registry, &server.schemas);
    let document = documents.get(path).ok_or_else(Status::unknown_path)?;
    let hash = query.non_empty("hash");
    if hash.is_some_and(|hash| hash != document.hash) {
        let mut response = Response::new(body::full(""));
        *response.status_mut() = StatusCode::MOVED_PERMANENTLY;
        if let Ok(location) = HeaderValue::from_str(&format!("/openapi/v3/{path}?hash={}", document.hash)) {
            response.headers_mut().insert(header::LOCATION, location);
        }
        return Ok(Answer::Response(response));
    }
    Ok(Answer::Response(serve(document, parts, hash)))
}

/// A document with an entity tag, so that clients can keep it and ask only whether it has changed.
pub fn tagged(value: &Value, content_type: &'static str, parts: &Parts) -> Answer {
    Answer::Response(serve(&Document::new(value.to_string().into_bytes(), content_type), parts, None))
}

fn serve(document: &Document, parts: &Parts, hash: Option<&str>) -> Response<ResponseBody> {
    let tag = format!("\"{}\"", document.hash);
    let is_unchanged = parts.headers.get_all(header::IF_NONE_MATCH).iter().any(|value| value.as_bytes() == tag.as_bytes());
    let mut response = if is_unchanged {
        let mut response = Response::new(body::full(""));
        *response.status_mut() = StatusCode::NOT_MODIFIED;
        response
    } else {
        respond::bytes(document.bytes.clone(), document.content_type)
    };
    let headers = response.headers_mut();
    if let Ok(value) = HeaderValue::from_str(&tag) {
        headers.insert(header::ETAG, value);
    }
    let caching = if hash.is_some() { IMMUTABLE } else { "no-cache, private" };
    headers.insert(header::CACHE_CONTROL, HeaderValue::from_static(caching));
    headers.insert(header::VARY, HeaderValue::from_static("Accept"));
    response
}
