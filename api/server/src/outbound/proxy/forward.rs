//! Sends a client's request to another server, and returns its response.

use std::{fmt::Display, net::SocketAddr, sync::Arc};

use http::{HeaderMap, HeaderName, HeaderValue, Method, Request, Response, StatusCode, header, request::Parts};
use http_body::Body;
use hyper::body::Incoming;
use tokio_rustls::TlsConnector;
use trireme_kinds::status::Status;
use trireme_transport::{http1::exchange, unverified_tls};

use super::{
    html_body::{Encoding, with_links},
    links::Links,
};
use crate::{
    caller::context::ClientAddress,
    http::{
        body,
        body::{BoxError, RequestBody, ResponseBody},
        headers::{remove_connection_headers, remove_credentials},
        stream_request::StreamRequest,
        upgrade,
    },
    outbound::{Outbound, node_agent::NodeAgent, node_client::server_name, pod_dialer::Destination},
};

const FORWARDED_FOR: HeaderName = HeaderName::from_static("x-forwarded-for");
const FORWARDED_URI: HeaderName = HeaderName::from_static("x-forwarded-uri");

/// A page of the server must not open the API server to pages of other sites.
const CROSS_ORIGIN_HEADERS: [HeaderName; 4] = [
    header::ACCESS_CONTROL_ALLOW_CREDENTIALS,
    header::ACCESS_CONTROL_ALLOW_HEADERS,
    header::ACCESS_CONTROL_ALLOW_METHODS,
    header::ACCESS_CONTROL_ALLOW_ORIGIN,
];

/// How to talk to a server.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Scheme {
    Http,
    Https,
}

/// The server that gets the request.
pub enum Backend<'a> {
    Agent(NodeAgent<'a>),
    Server { scheme: Scheme, destination: Destination },
}

impl Backend<'_> {
    async fn send(&self, outbound: &Outbound, request: Request<RequestBody>) -> Result<Response<Incoming>, BoxError> {
        let (scheme, destination) = match self {
            Self::Agent(agent) => return Ok(agent.send(request).await?),
            Self::Server { scheme, destination } => (*scheme, destination),
        };
        let stream = outbound.dial(destination).await?;
        Ok(match scheme {
            Scheme::Http => exchange(stream, request).await?,
            Scheme::Https => {
                let tls = TlsConnector::from(Arc::new(unverified_tls::client()));
                exchange(tls.connect(server_name(destination.address().ip()), stream).await?, request).await?
            }
        })
    }

    fn address(&self) -> SocketAddr {
        match self {
            Self::Agent(agent) => agent.address,
            Self::Server { destination, .. } => destination.address(),
        }
    }
}

/// Sends the request to `backend`. The path behind the subresource is the path there.
///
/// # Errors
/// 503 when the server cannot be reached, 500 when it does not respond to an upgrade as it should.
pub async fn forward(
    outbound: &Outbound,
    mut request: StreamRequest,
    request_body: RequestBody,
    backend: Backend<'_>,
) -> Result<Response<ResponseBody>, Status> {
    let upgrade = request.take_upgrade();
    let path = clean_path(&request.path.rest);
    let method = request.parts.method.clone();
    if path.is_empty() && upgrade.is_none() && matches!(method, Method::GET | Method::HEAD) {
        return redirect_to_dir(&request);
    }
    let prefix = request.parts.uri.path().strip_suffix(request.path.rest.as_str()).unwrap_or_default().to_owned();
    let links = Links { client_host: host(&request), server_host: backend.address().to_string(), prefix };
    let mut forwarded = Request::new(request_body);
    *forwarded.method_mut() = method;
    let query = request.parts.uri.query().map(|query| format!("?{query}")).unwrap_or_default();
    let target = format!("{}{query}", if path.is_empty() { "/" } else { &path });
    *forwarded.uri_mut() = target.parse().map_err(|error| Status::bad_request(format!("invalid path: {error}")))?;
    let asked = request.parts.headers.get(header::UPGRADE).cloned();
    *forwarded.headers_mut() = forwarded_headers(&request, &links, &path);
    let Some(client) = upgrade else {
        let response = backend.send(outbound, forwarded).await.map_err(unreachable)?;
        return Ok(with_working_links(response, links));
    };
    forwarded.headers_mut().insert(header::CONNECTION, HeaderValue::from_static("Upgrade"));
    forwarded.headers_mut().extend(asked.map(|protocol| (header::UPGRADE, protocol)));
    let response = backend.send(outbound, forwarded).await;
    let response = response.map_err(|error| Status::internal(format!("error dialing backend: {error}")))?;
    upgrade::join(client, response, &outbound.shutdown)
}

/// Kubernetes' response when the server behind the proxy cannot be reached.
pub fn unreachable(why: impl Display) -> Status {
    Status::unavailable(format!("error trying to reach service: {why}"))
}

/// Removes empty segments, `.` and `..`, but keeps a slash at the end.
pub fn clean_path(path: &str) -> String {
    let mut segments: Vec<&str> = Vec::new();
    for segment in path.split('/') {
        match segment.to_ascii_lowercase().replace("%2e", ".").as_str() {
            "" | "." => {}
            ".." => {
                segments.pop();
            }
            _ => segments.push(segment),
        }
    }
    let start = if path.is_empty() { "" } else { "/" };
    let end = if path.ends_with('/') && !segments.is_empty() { "/" } else { "" };
    format!("{start}{}{end}", segments.join("/"))
}

/// Without the slash at the end, relative links of the page would lead to its neighbours.
fn redirect_to_dir(request: &StreamRequest) -> Result<Response<ResponseBody>, Status> {
    let query = request.parts.uri.query().map(|query| format!("?{query}")).unwrap_or_default();
    let location = HeaderValue::from_str(&format!("{}/{query}", request.parts.uri.path()));
    let mut response = Response::new(body::empty());
    *response.status_mut() = StatusCode::MOVED_PERMANENTLY;
    response.headers_mut().insert(header::LOCATION, location.map_err(|error| Status::bad_request(error.to_string()))?);
    Ok(response)
}

/// The host that the client has asked. In HTTP/2 it is a part of the URI.
fn host(request: &StreamRequest) -> String {
    let named = request.parts.headers.get(header::HOST).and_then(|host| host.to_str().ok());
    named.or_else(|| request.parts.uri.authority().map(|authority| authority.as_str())).unwrap_or_default().to_owned()
}

fn forwarded_headers(request: &StreamRequest, links: &Links, path: &str) -> HeaderMap {
    let mut headers = headers_for_next_server(&request.parts);
    insert(&mut headers, header::HOST, &links.client_host);
    insert(&mut headers, FORWARDED_URI, &format!("{}{path}", links.prefix));
    headers
}

/// The client's headers without its credentials, and with its address.
pub fn headers_for_next_server(parts: &Parts) -> HeaderMap {
    let mut headers = parts.headers.clone();
    remove_connection_headers(&mut headers);
    remove_credentials(&mut headers);
    if let Some(ClientAddress(client)) = parts.extensions.get() {
        let earlier = parts.headers.get_all(&FORWARDED_FOR).iter().filter_map(|value| value.to_str().ok());
        let hops: Vec<String> = earlier.map(str::to_owned).chain([client.ip().to_canonical().to_string()]).collect();
        insert(&mut headers, FORWARDED_FOR, &hops.join(", "));
    }
    headers
}

/// The value is made of parts of a request, so it is valid.
fn insert(headers: &mut HeaderMap, name: HeaderName, value: &str) {
    if let Ok(value) = HeaderValue::from_str(value) {
        headers.insert(name, value);
    }
}

/// The response for the client, whose links lead through the proxy.
fn with_working_links(response: Response<Incoming>, links: Links) -> Response<ResponseBody> {
    let (mut parts, body) = response.into_parts();
    remove_connection_headers(&mut parts.headers);
    for name in CROSS_ORIGIN_HEADERS {
        parts.headers.remove(name);
    }
    let text = |name: HeaderName| parts.headers.get(name).map(|value| value.to_str().unwrap_or_default().to_owned());
    if let Some(location) = text(header::LOCATION) {
        if let Some(Ok(location)) = links.rewrite(&location).map(|location| HeaderValue::from_str(&location)) {
            parts.headers.insert(header::LOCATION, location);
        }
        return Response::from_parts(parts, body::received(body));
    }
    let content_type = text(header::CONTENT_TYPE).unwrap_or_default();
    let is_page = content_type.split(';').next().is_some_and(|essence| essence.trim() == "text/html") && !body.is_end_stream();
    let encoding = Encoding::parse(&text(header::CONTENT_ENCODING).unwrap_or_default());
    match encoding {
        Some(encoding) if is_page => {
            parts.headers.remove(header::CONTENT_LENGTH);
            Response::from_parts(parts, with_links(body::received(body), encoding, links))
        }
        _ => Response::from_parts(parts, body::received(body)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn paths_are_cleaned() {
        for (path, expected) in [
            ("", ""),
            ("/", "/"),
            ("/a/b", "/a/b"),
            ("/a//b/./c/", "/a/b/c/"),
            ("/a/../../b", "/b"),
            ("/a/%2E%2e/b%2Fc", "/b%2Fc"),
            ("/..", "/"),
        ] {
            assert_eq!(clean_path(path), expected, "{path}");
        }
    }
}
