//! HTTP requests that upgrade their connection to another protocol.

use std::io;

use http::{
    HeaderMap, HeaderName, HeaderValue, Response, StatusCode,
    header::{CONNECTION, CONTENT_TYPE, UPGRADE},
};
use hyper::upgrade::{OnUpgrade, Upgraded};
use hyper_util::rt::TokioIo;

/// The response to a request that is not served.
pub type Refusal = Box<Response<String>>;

pub fn refuse(status: StatusCode, message: impl Into<String>) -> Refusal {
    let mut response = Response::new(message.into());
    *response.status_mut() = status;
    response.headers_mut().insert(CONTENT_TYPE, HeaderValue::from_static("text/plain; charset=utf-8"));
    Box::new(response)
}

/// Whether the request asks for `protocol`, in any case of letters.
pub fn asks_for(headers: &HeaderMap, protocol: &str) -> bool {
    let names = |header: &HeaderName, name: &str| listed(headers, header).any(|value| value.eq_ignore_ascii_case(name));
    names(&CONNECTION, "upgrade") && names(&UPGRADE, protocol)
}

/// The values of a header that is a list, separated by commas or in several lines.
pub(super) fn listed<'a>(headers: &'a HeaderMap, name: &HeaderName) -> impl Iterator<Item = &'a str> {
    let lines = headers.get_all(name).iter().filter_map(|value| value.to_str().ok());
    lines.flat_map(|line| line.split(',')).map(str::trim).filter(|value| !value.is_empty())
}

pub fn switching_protocols(protocol: &'static str) -> Response<()> {
    let mut response = Response::new(());
    *response.status_mut() = StatusCode::SWITCHING_PROTOCOLS;
    response.headers_mut().insert(CONNECTION, HeaderValue::from_static("Upgrade"));
    response.headers_mut().insert(UPGRADE, HeaderValue::from_static(protocol));
    response
}

/// Waits until the response was sent and the connection is free for the other protocol.
pub async fn upgraded(request: OnUpgrade) -> io::Result<TokioIo<Upgraded>> {
    request.await.map(TokioIo::new).map_err(io::Error::other)
}
