//! Entity tags, with which a client keeps a document and only asks whether it has changed.

use http::{HeaderValue, Response, StatusCode, header, request::Parts};
use trireme_kinds::status::Status;

use super::{body, body::ResponseBody};

/// 304 if the client has the document with this hash, and otherwise the result of `make`.
pub fn unless_known(
    parts: &Parts,
    hash: &str,
    make: impl FnOnce() -> Result<Response<ResponseBody>, Status>,
) -> Result<Response<ResponseBody>, Status> {
    let tag = format!("\"{hash}\"");
    let mut known = parts.headers.get_all(header::IF_NONE_MATCH).iter().filter_map(|tags| tags.to_str().ok());
    let mut response = if known.any(|tags| tags.contains(&tag)) {
        let mut response = Response::new(body::empty());
        *response.status_mut() = StatusCode::NOT_MODIFIED;
        response
    } else {
        make()?
    };
    let headers = response.headers_mut();
    headers.extend(HeaderValue::from_str(&tag).map(|tag| (header::ETAG, tag)));
    headers.insert(header::CACHE_CONTROL, HeaderValue::from_static("no-cache, private"));
    headers.append(header::VARY, HeaderValue::from_static("Accept"));
    Ok(response)
}
