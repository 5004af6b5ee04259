//! Encodes a response as an HTTP response, in the form that the client accepts.

use std::{io::Write, sync::Arc};

use bytes::Bytes;
use flate2::{Compression, write::GzEncoder};
use http::{HeaderMap, HeaderValue, Response, StatusCode, header};
use serde_json::Value;
use trireme_kinds::{registry::Resource, status::Status};
use trireme_schema::{parse::SIZE_LIMIT_BYTES, protobuf};

use super::{
    body,
    body::ResponseBody,
    list_body::{ListBody, count_within},
    negotiate::{Accepted, Encoding, Form},
    response::{ApiResponse, ListResponse},
    response_options::ResponseOptions,
    table,
};
use crate::{
    limits::{
        caller_class::CallerClass,
        work_pool::{HEAVY_BYTES, WorkPool},
    },
    objects::form,
};

/// Smaller responses are not compressed. `k8s.io/apiserver` has the same limit.
const GZIP_MINIMUM_BYTES: usize = 128 * 1024;

/// How much of a list is converted to another version or to protobuf at a time.
const CONVERTED_PART_BYTES: usize = 1024 * 1024;

/// Collecting more objects than this takes as long as sending a chunk of a list.
const LONG_LIST_OBJECTS: usize = 2000;

const NOT_CACHED: &str = "no-cache, private";

pub async fn respond(
    work_pool: &Arc<WorkPool>,
    reply: ApiResponse,
    options: &ResponseOptions,
) -> Result<Response<ResponseBody>, Status> {
    let options = *options;
    match reply {
        ApiResponse::Object { code, resource, json } => {
            let is_unchanged = options.accepted == Accepted::JSON;
            if json.len() <= HEAVY_BYTES || is_unchanged {
                return object(code, &resource, json, &options);
            }
            work_pool.run(options.class, move || object(code, &resource, json, &options)).await
        }
        ApiResponse::List(list) => {
            if list.objects.len() > LONG_LIST_OBJECTS {
                work_pool.throttle_bulk_step().await;
            }
            let items = items(work_pool, &list, options).await?;
            Ok(respond_list(work_pool, list, items, options).await)
        }
        ApiResponse::Value { code, value } => Ok(value_document(code, &value, options.accepted.encoding)),
        ApiResponse::Stream { content_type, body } => {
            let mut response = Response::new(body);
            response.headers_mut().insert(header::CONTENT_TYPE, HeaderValue::from_static(content_type));
            Ok(response)
        }
        ApiResponse::Response(response) => Ok(response),
    }
}

/// The objects of a list in a format. Missing forms are made on the work pool, a part at a time, so that other work can run.
async fn items(work_pool: &Arc<WorkPool>, list: &ListResponse, options: ResponseOptions) -> Result<Vec<Bytes>, Status> {
    let format = options.accepted.format();
    let mut items = Vec::with_capacity(list.objects.len());
    loop {
        items.extend(list.objects[items.len()..].iter().map_while(|object| object.ready_form(&list.resource, format)));
        let rest = &list.objects[items.len()..];
        if rest.is_empty() {
            return Ok(items);
        }
        let part = rest[..count_within(rest.iter().map(|object| object.json.len()), CONVERTED_PART_BYTES)].to_vec();
        let resource = list.resource.clone();
        let convert = move || part.iter().map(|object| object.form(&resource, format)).collect::<Result<Vec<_>, _>>();
        items.extend(work_pool.run(options.class, convert).await?);
    }
}

async fn respond_list(
    work_pool: &Arc<WorkPool>,
    list: ListResponse,
    items: Vec<Bytes>,
    options: ResponseOptions,
) -> Response<ResponseBody> {
    let size_bytes: usize = items.iter().map(Bytes::len).sum();
    let is_compressed = options.accepts_gzip && size_bytes > GZIP_MINIMUM_BYTES;
    let list = ListBody::new(list, items, options);
    let encoding = options.accepted.encoding;
    let is_streamed = !options.is_recorded || size_bytes > SIZE_LIMIT_BYTES;
    let content_type = match encoding {
        _ if size_bytes <= HEAVY_BYTES => return document(200, list.into_document(), encoding),
        Encoding::Json if is_streamed => "application/json",
        Encoding::Protobuf if is_streamed => protobuf::MEDIA_TYPE,
        _ => {
            return work_pool.run(options.class, move || document(200, list.into_document(), encoding)).await;
        }
    };
    let list = if is_compressed { list.compressed() } else { list };
    let mut response = Response::new(list.into_body(work_pool.clone()));
    response.headers_mut().insert(header::CONTENT_TYPE, HeaderValue::from_static(content_type));
    response.headers_mut().insert(header::CACHE_CONTROL, HeaderValue::from_static(NOT_CACHED));
    if is_compressed {
        set_gzip(response.headers_mut());
    }
    response
}

/// In the extensions of a response, this replaces the size from which [`compress`] compresses it.
#[derive(Clone, Copy)]
pub struct GzipMinimumBytes(pub usize);

/// Compresses the response if it is a large document. Streams stay as they are.
pub async fn compress(work_pool: &Arc<WorkPool>, response: Response<ResponseBody>, class: CallerClass) -> Response<ResponseBody> {
    let minimum_bytes = response.extensions().get::<GzipMinimumBytes>().map_or(GZIP_MINIMUM_BYTES, |minimum| minimum.0);
    let is_large = response.extensions().get::<DocumentLength>().is_some_and(|length| length.0 >= minimum_bytes);
    if !is_large {
        return response;
    }
    let (mut parts, body) = response.into_parts();
    let bytes = match http_body_util::BodyExt::collect(body).await {
        Ok(collected) => collected.to_bytes(),
        // A document is in memory already, so reading it cannot fail.
        Err(error) => {
            tracing::error!(%error, "failed to read a response for compression");
            return error_response(&Status::internal("the response could not be compressed"));
        }
    };
    let plain = bytes.clone();
    let compressed = work_pool.run(class, move || {
        let mut encoder = GzEncoder::new(Vec::with_capacity(bytes.len() / 8), Compression::fast());
        encoder.write_all(&bytes).and_then(|()| encoder.finish())
    });
    match compressed.await {
        Ok(compressed) => {
            set_gzip(&mut parts.headers);
            Response::from_parts(parts, body::full(compressed))
        }
        Err(_) => Response::from_parts(parts, body::full(plain)),
    }
}

/// The response for an error.
pub fn error_response(status: &Status) -> Response<ResponseBody> {
    let mut response = document(status.code, status.to_json().to_string().into(), Encoding::Json);
    let retry = status.details.as_ref().and_then(|details| details.retry_after_seconds);
    if let Some(value) = retry.and_then(|seconds| HeaderValue::from_str(&seconds.to_string()).ok()) {
        response.headers_mut().insert(header::RETRY_AFTER, value);
    }
    response
}

fn object(code: u16, resource: &Resource, json: Bytes, options: &ResponseOptions) -> Result<Response<ResponseBody>, Status> {
    let ResponseOptions { accepted, include, now, .. } = *options;
    let body = match accepted.form {
        _ if accepted.encoding == Encoding::Protobuf => {
            let (api_version, kind) = accepted.form.kind(resource);
            let message = form::encode(resource, &json, accepted.format())?;
            protobuf::body(&api_version, kind, &message).into()
        }
        Form::Full => json,
        Form::Metadata { version } => form::partial_metadata(&json, version).into(),
        Form::Table { version } => form::to_json(&table::of_object(resource, &json, include, now, version)).into(),
    };
    Ok(document(code, body, accepted.encoding))
}

pub fn value_document(code: u16, value: &Value, encoding: Encoding) -> Response<ResponseBody> {
    if encoding != Encoding::Protobuf {
        return document(code, form::to_json(value).into(), encoding);
    }
    match protobuf::encode(value) {
        Some(body) => document(code, body.into(), encoding),
        None => document(code, form::to_json(value).into(), Encoding::Json),
    }
}

/// `body` is JSON for all encodings but protobuf.
fn document(code: u16, body: Bytes, encoding: Encoding) -> Response<ResponseBody> {
    let (content_type, bytes) = match encoding {
        Encoding::Json => ("application/json", body),
        Encoding::Protobuf => (protobuf::MEDIA_TYPE, body),
        Encoding::PrettyJson => ("application/json", to_pretty_json(&body).map_or(body, Bytes::from)),
        Encoding::Yaml => to_yaml(&body).map_or(("application/json", body), |yaml| ("application/yaml", yaml.into())),
    };
    let mut response = self::bytes(bytes, content_type);
    *response.status_mut() = StatusCode::from_u16(code).unwrap_or(StatusCode::INTERNAL_SERVER_ERROR);
    response.headers_mut().insert(header::CACHE_CONTROL, HeaderValue::from_static(NOT_CACHED));
    response
}

/// A response that may be compressed.
pub fn bytes(bytes: Bytes, content_type: &'static str) -> Response<ResponseBody> {
    let length = bytes.len();
    let mut response = Response::new(body::full(bytes));
    response.headers_mut().insert(header::CONTENT_TYPE, HeaderValue::from_static(content_type));
    response.extensions_mut().insert(DocumentLength(length));
    response
}

fn to_pretty_json(json: &[u8]) -> Option<String> {
    let value: Value = serde_json::from_slice(json).ok()?;
    serde_json::to_string_pretty(&value).ok()
}

fn to_yaml(json: &[u8]) -> Option<String> {
    let value: Value = serde_json::from_slice(json).ok()?;
    trireme_text::yaml::to_string(&value).ok()
}

/// The length of the body, as an extension of the response. Streams do not have it, and are never compressed.
#[derive(Clone, Copy, Debug)]
pub struct DocumentLength(pub usize);

/// Whether an `Accept-Encoding` header allows gzip.
pub fn accepts_gzip(accept_encoding: Option<&HeaderValue>) -> bool {
    let accepted = accept_encoding.and_then(|value| value.to_str().ok()).unwrap_or_default();
    accepted.split(',').any(|name| name.trim().starts_with("gzip"))
}

pub fn set_gzip(headers: &mut HeaderMap) {
    headers.insert(header::CONTENT_ENCODING, HeaderValue::from_static("gzip"));
    headers.insert(header::VARY, HeaderValue::from_static("Accept-Encoding"));
}
