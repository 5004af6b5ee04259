//! The paths below `/openapi`. Making a document takes long, so all of this runs in the work pool.

pub mod documents;

use std::io::{self, Read};

use bytes::Bytes;
use flate2::bufread::GzDecoder;
use http::{HeaderValue, Response, StatusCode, header, request::Parts};
use serde_json::{Value, json};
use trireme_kinds::{openapi::Format, status::Status};

use self::documents::ALL_SECTIONS;
use crate::{
    discovery::Discovery,
    http::{body, body::ResponseBody, entity_tag, respond, router::Route},
    query::Query,
};

const JSON: &str = "application/json";
/// Old clients ask for `…spec.v2@v1.0+protobuf`. That is no valid media type (RFC 9110 allows no `@` in a token), and kubectl
/// 1.20 fails to parse it. Kubernetes responds with this type in both cases.
const V2_PROTOBUF: &str = "application/com.github.proto-openapi.spec.v2.v1.0+protobuf";
/// A year. A document that is requested by its hash never changes.
const IMMUTABLE: &str = "public, max-age=31536000, immutable";
const CHUNK_BYTES: u64 = 64 * 1024;

/// # Errors
/// 404 for an unknown group or version.
pub fn respond(discovery: &Discovery, route: &Route, parts: &Parts, query: &Query) -> Result<Response<ResponseBody>, Status> {
    let mut documents = discovery.openapi.lock();
    let catalogue = discovery.objects.caches().catalogue();
    documents.update(&catalogue, discovery.api_services.current(), &discovery.version);
    let accept = parts.headers.get(header::ACCEPT).and_then(|value| value.to_str().ok()).unwrap_or_default();
    let (path, format, content_type) = match route {
        Route::OpenApiV3(path) => (path.as_str(), Format::V3Json, JSON),
        _ if accept.contains("proto-openapi.spec.v2") => (ALL_SECTIONS, Format::V2Protobuf, V2_PROTOBUF),
        _ => (ALL_SECTIONS, Format::V2Json, JSON),
    };
    let hash = documents.hashes().get(path).ok_or_else(Status::unknown_path)?.clone();
    let requested_hash = if format == Format::V3Json { query.non_empty("hash") } else { None };
    if requested_hash.is_some_and(|requested| requested != hash) {
        let moved = Response::builder().status(StatusCode::MOVED_PERMANENTLY).header(header::LOCATION, url(path, &hash));
        // The old hash may become current again, so clients must not remember this response.
        return moved
            .header(header::CACHE_CONTROL, "no-store")
            .body(body::empty())
            .map_err(|error| Status::internal(error.to_string()));
    }
    let mut response = entity_tag::unless_known(parts, &hash, || {
        if *route == Route::OpenApiV3Index {
            let sections = documents.hashes().iter().filter(|(path, _)| *path != ALL_SECTIONS);
            let own = sections.map(|(path, hash)| (url(path, hash), path.clone()));
            let foreign = documents.foreign_documents().map(|(path, query)| (format!("/openapi/v3/{path}{query}"), path));
            let paths: Value = own.chain(foreign).map(|(url, path)| (path, json!({ "serverRelativeURL": url }))).collect();
            return Ok(respond::bytes(json!({ "paths": paths }).to_string().into(), JSON));
        }
        let compressed = documents.compressed(&catalogue, path, format).map_err(|error| Status::internal(error.to_string()))?;
        Ok(send(compressed, content_type, parts))
    })?;
    if requested_hash.is_some() {
        response.headers_mut().insert(header::CACHE_CONTROL, HeaderValue::from_static(IMMUTABLE));
    }
    Ok(response)
}

fn url(path: &str, hash: &str) -> String {
    format!("/openapi/v3/{path}?hash={hash}")
}

fn send(compressed: Bytes, content_type: &'static str, parts: &Parts) -> Response<ResponseBody> {
    let mut response = if respond::accepts_gzip(parts.headers.get(header::ACCEPT_ENCODING)) {
        let mut response = Response::new(body::full(compressed));
        respond::set_gzip(response.headers_mut());
        response
    } else {
        Response::new(decompressed(compressed))
    };
    response.headers_mut().insert(header::CONTENT_TYPE, HeaderValue::from_static(content_type));
    response
}

/// In chunks, so that a slow client does not hold a copy of the document.
fn decompressed(compressed: Bytes) -> ResponseBody {
    let mut decoder = GzDecoder::new(io::Cursor::new(compressed));
    body::stream(futures::stream::iter(std::iter::from_fn(move || {
        let mut chunk = Vec::new();
        decoder.by_ref().take(CHUNK_BYTES).read_to_end(&mut chunk).ok().filter(|length| *length > 0).map(|_| chunk.into())
    })))
}
