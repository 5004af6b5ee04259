//! A client of the Kubernetes API. In JSON it parses no responses, because it shares the machine with the servers.

use std::{ops::Range, sync::Arc};

use anyhow::{Context, Result, bail};
use bytes::Bytes;
use http::{HeaderMap, HeaderValue, Method, Request, Response, StatusCode, header};
use http_body_util::{BodyExt, Full};
use hyper::body::Incoming;
use memchr::memmem;
use tonic::body::Body;
use tower::Service;
use trireme_schema::protobuf;

use crate::measure::connection::Connection;

/// What client-go's clients of built-in kinds accept.
const PROTOBUF_OR_JSON: &str = "application/vnd.kubernetes.protobuf,application/json";

/// A client of one server. Its clones share the connection.
#[derive(Clone)]
pub struct Client {
    pub connection: Connection,
    /// The URL of the server, without a slash at its end.
    pub server: Arc<str>,
    /// The headers of every request.
    pub headers: HeaderMap,
    /// Objects travel as protobuf. Callers still give and get JSON, which must name its kind.
    pub speaks_protobuf: bool,
}

impl Client {
    async fn request(&mut self, method: Method, path: &str, mut body: Bytes) -> Result<Response<Incoming>> {
        let mut headers = self.headers.clone();
        if self.speaks_protobuf {
            headers.insert(header::ACCEPT, HeaderValue::from_static(PROTOBUF_OR_JSON));
        }
        if !body.is_empty() {
            let media_type = if method == Method::PATCH {
                "application/merge-patch+json"
            } else if self.speaks_protobuf {
                body = protobuf::encode(&serde_json::from_slice(&body)?).context("the object names no built-in kind")?.into();
                protobuf::MEDIA_TYPE
            } else {
                "application/json"
            };
            headers.insert(header::CONTENT_TYPE, HeaderValue::from_static(media_type));
        }
        let mut request =
            Request::builder().method(method).uri([&self.server, path].concat()).body(Body::new(Full::new(body)))?;
        *request.headers_mut() = headers;
        self.connection.call(request).await.with_context(|| format!("no response from {}", self.server))
    }

    /// Sends a request that must succeed, and returns the whole response.
    pub async fn send(&mut self, method: Method, path: &str, body: impl Into<Bytes>) -> Result<Bytes> {
        let response = self.request(method, path, body.into()).await?;
        let is_protobuf = response.headers().get(header::CONTENT_TYPE).is_some_and(|found| found == protobuf::MEDIA_TYPE);
        let reply = successful(path, response).await?.collect().await?.to_bytes();
        if is_protobuf { Ok(serde_json::to_vec(&protobuf::decode(&reply, ("", ""))?)?.into()) } else { Ok(reply) }
    }

    /// The status of a GET, which may fail.
    pub async fn status_of(&mut self, path: &str) -> Result<StatusCode> {
        let (parts, body) = self.request(Method::GET, path, Bytes::new()).await?.into_parts();
        body.collect().await?;
        Ok(parts.status)
    }

    /// Starts a list or a watch.
    pub async fn stream(&mut self, path: &str) -> Result<Incoming> {
        successful(path, self.request(Method::GET, path, Bytes::new()).await?).await
    }

    /// Deletes an object if it exists.
    pub async fn ensure_deleted(&mut self, path: &str) -> Result<()> {
        let response = self.request(Method::DELETE, path, Bytes::new()).await?;
        let body =
            if response.status() == StatusCode::NOT_FOUND { response.into_body() } else { successful(path, response).await? };
        // An unread response resets its stream, and servers close connections with many resets.
        body.collect().await?;
        Ok(())
    }
}

async fn successful(path: &str, response: Response<Incoming>) -> Result<Incoming> {
    let status = response.status();
    if !status.is_success() {
        let text = response.into_body().collect().await?.to_bytes();
        bail!("{path} answers {status}: {}", String::from_utf8_lossy(&text).trim());
    }
    Ok(response.into_body())
}

/// The next chunk of a response; `None` at its end.
pub async fn next_chunk(body: &mut Incoming) -> Result<Option<Bytes>> {
    Ok(body.frame().await.transpose()?.and_then(|frame| frame.into_data().ok()))
}

/// Where the value of the first field with this name is in compact JSON. It must be a string without escapes.
pub fn string_span(json: &[u8], name: &str) -> Option<Range<usize>> {
    let opening = format!("\"{name}\":\"");
    let start = memmem::find(json, opening.as_bytes())? + opening.len();
    Some(start..start + memchr::memchr(b'"', &json[start..])?)
}

/// The text at [`string_span`].
pub fn string_field<'a>(json: &'a [u8], name: &str) -> Option<&'a str> {
    str::from_utf8(&json[string_span(json, name)?]).ok()
}
