//! The client side of HTTP/1.1, over a connection that the caller has opened.

use std::error::Error;

use http::{Request, Response};
pub use hyper::client::conn::http1::SendRequest as Sender;
use hyper::{
    body::{Body, Incoming},
    client::conn::http1,
};
use hyper_util::rt::TokioIo;
use tokio::io::{AsyncRead, AsyncWrite};

/// Go limits only their size. A proxy that impersonates a user sends a header for each of the user's groups.
pub const MAX_HEADERS: usize = 1000;

/// For several requests, one after the other. The connection ends when the sender is dropped and the last response has been read
/// or dropped, unless that answer is an upgrade.
///
/// # Errors
/// When the connection fails.
pub async fn connect<S, B>(stream: S) -> hyper::Result<Sender<B>>
where
    S: AsyncRead + AsyncWrite + Send + Unpin + 'static,
    B: Body<Data: Send, Error: Into<Box<dyn Error + Send + Sync>>> + Send + 'static,
{
    // Go's client accepts all of these.
    let mut builder = http1::Builder::new();
    builder.max_headers(MAX_HEADERS).ignore_invalid_headers_in_responses(true);
    builder.allow_obsolete_multiline_headers_in_responses(true).allow_spaces_after_header_name_in_responses(true);
    connect_with(&builder, stream).await
}

/// As [`connect`]. `buffer_bytes` limits the headers of a response, and how much of its body is read ahead.
///
/// # Errors
/// When the connection fails.
pub async fn connect_limited<S, B>(stream: S, buffer_bytes: usize) -> hyper::Result<Sender<B>>
where
    S: AsyncRead + AsyncWrite + Send + Unpin + 'static,
    B: Body<Data: Send, Error: Into<Box<dyn Error + Send + Sync>>> + Send + 'static,
{
    let mut builder = http1::Builder::new();
    builder.max_buf_size(buffer_bytes);
    connect_with(&builder, stream).await
}

/// Sends one request, and returns the response when its headers have arrived.
///
/// # Errors
/// When the connection fails, or the response is not HTTP.
pub async fn exchange<S, B>(stream: S, request: Request<B>) -> hyper::Result<Response<Incoming>>
where
    S: AsyncRead + AsyncWrite + Send + Unpin + 'static,
    B: Body<Data: Send, Error: Into<Box<dyn Error + Send + Sync>>> + Send + 'static,
{
    connect(stream).await?.send_request(request).await
}

async fn connect_with<S, B>(builder: &http1::Builder, stream: S) -> hyper::Result<Sender<B>>
where
    S: AsyncRead + AsyncWrite + Send + Unpin + 'static,
    B: Body<Data: Send, Error: Into<Box<dyn Error + Send + Sync>>> + Send + 'static,
{
    let (sender, connection) = builder.handshake(TokioIo::new(stream)).await?;
    // The caller gets the errors of the connection from the response and its body.
    tokio::spawn(connection.with_upgrades());
    Ok(sender)
}
