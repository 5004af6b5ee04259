//! The HTTP client of probes and hooks (`pkg/probe/http`). `request` writes what Go's client would send, and `response` reads
//! what it would accept. They do not use hyper, which refuses some paths and responses that work with the kubelet.

mod request;
mod response;

use std::{io, sync::Arc};

use rustls::{AlertDescription, InvalidMessage};
use rustls_pki_types::{InvalidDnsNameError, ServerName};
use tokio::io::{AsyncRead, AsyncWrite, AsyncWriteExt};
use tokio_rustls::TlsConnector;
use trireme_transport::unverified_tls;

use self::{request::Scheme, response::Response};
pub use self::{
    request::{Request, RequestError},
    response::ResponseError,
};
use crate::{
    go_text,
    probe::tcp::{self, ConnectError},
};

/// Counts the first request too.
const MAX_REQUESTS: usize = 10;

/// Why a request got no response.
#[derive(Debug, thiserror::Error)]
#[error("Get {}: {cause}", go_text::quote(.url))]
pub struct HttpError {
    url: String,
    pub cause: HttpCause,
}

#[derive(Debug, thiserror::Error)]
pub enum HttpCause {
    #[error("http: server gave HTTP response to HTTPS client")]
    NotTls,
    #[error("context deadline exceeded (Client.Timeout exceeded while awaiting headers)")]
    Timeout,
    #[error("stopped after {MAX_REQUESTS} redirects")]
    TooManyRedirects,
    #[error(transparent)]
    Request(#[from] RequestError),
    #[error(transparent)]
    Connect(#[from] ConnectError),
    #[error(transparent)]
    ServerName(#[from] InvalidDnsNameError),
    #[error(
        "tls: handshake failure ({0}); the server must offer TLS 1.3, or TLS 1.2 with ECDHE and AES-GCM or ChaCha20: \
         CBC ciphers are not supported, and P-521 keys need TLS 1.3"
    )]
    IncompatibleTls(Box<rustls::Error>),
    #[error("tls: {0}")]
    Tls(Box<rustls::Error>),
    /// The connection failed during the TLS handshake.
    #[error("{}", go_text::system_error(.0))]
    Handshake(io::Error),
    #[error("write: {}", go_text::system_error(.0))]
    Write(io::Error),
    #[error(transparent)]
    Response(#[from] ResponseError),
}

impl HttpError {
    pub fn new(request: &Request, cause: HttpCause) -> Self {
        Self { url: request.url(), cause }
    }
}

/// Sends a request, and follows redirects as long as they stay on its host. Returns the last response before its body is read.
///
/// # Errors
/// If a request gets no response, or the redirects do not end.
pub async fn get(first: &Request) -> Result<Response, HttpError> {
    let mut request = first.clone();
    let mut sent = 0;
    loop {
        let response = send(&request).await.map_err(|cause| HttpError::new(&request, cause))?;
        sent += 1;
        let Some(location) = response.redirect_location() else { return Ok(response) };
        let redirected = request.redirected(location).map_err(|cause| HttpError::new(&request, HttpCause::Request(cause)))?;
        let Some(next) = redirected else { return Ok(response) };
        if sent == MAX_REQUESTS {
            return Err(HttpError { url: location.to_owned(), cause: HttpCause::TooManyRedirects });
        }
        request = next;
    }
}

async fn send(request: &Request) -> Result<Response, HttpCause> {
    let head = request.head()?;
    let stream = tcp::connect(&request.host, request.port).await?;
    match request.scheme {
        Scheme::Http => exchange(stream, &head).await,
        Scheme::Https => {
            let config = unverified_tls::client();
            let name = ServerName::try_from(request.host.clone())?;
            let stream = TlsConnector::from(Arc::new(config)).connect(name, stream).await.map_err(tls_failure)?;
            exchange(stream, &head).await
        }
    }
}

async fn exchange(mut stream: impl AsyncRead + AsyncWrite + Unpin + Send + 'static, head: &str) -> Result<Response, HttpCause> {
    stream.write_all(head.as_bytes()).await.map_err(HttpCause::Write)?;
    stream.flush().await.map_err(HttpCause::Write)?;
    Ok(Response::read(Box::new(stream)).await?)
}

fn tls_failure(error: io::Error) -> HttpCause {
    match error.get_ref().and_then(|inner| inner.downcast_ref::<rustls::Error>()) {
        Some(rustls::Error::InvalidMessage(InvalidMessage::InvalidContentType)) => HttpCause::NotTls,
        Some(
            refusal @ (rustls::Error::PeerIncompatible(_)
            | rustls::Error::AlertReceived(
                AlertDescription::HandshakeFailure | AlertDescription::InsufficientSecurity | AlertDescription::ProtocolVersion,
            )),
        ) => HttpCause::IncompatibleTls(Box::new(refusal.clone())),
        Some(other) => HttpCause::Tls(Box::new(other.clone())),
        None => HttpCause::Handshake(error),
    }
}
