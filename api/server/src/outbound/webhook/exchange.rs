//! HTTP/1.1 and TLS for the requests to webhooks and identity providers.

use std::{
    io::{self, Read},
    net::SocketAddr,
    sync::{Arc, LazyLock},
    time::Duration,
};

use bytes::Bytes;
use flate2::read::GzDecoder;
use http::{Method, Request, Response, StatusCode, Uri, header};
use http_body_util::{BodyExt, Full, Limited};
use hyper::body::Incoming;
use rustls::{ClientConfig, ConfigBuilder, client::WantsClientCert, pki_types::ServerName};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio_rustls::TlsConnector;
use trireme_transport::{
    http1,
    proxies::{self, Proxies},
    tcp::TcpConnection,
};
use trireme_x509::{Roots, tls};

use super::{
    connections::{Client, Connected, Sender, WebhookClients},
    lenient_end,
};
use crate::{
    http::body::{BoxError, REQUEST_LIMIT_BYTES, read_start},
    limits::work_pool::run_blocking,
};

/// For the servers that flags name. Lookups block threads that the store needs, too, so all share one limit. The webhooks of
/// custom resources have another one.
pub static CONFIGURED_SERVERS: LazyLock<WebhookClients> = LazyLock::new(WebhookClients::default);

/// A response other than 2xx.
#[derive(Debug, thiserror::Error)]
#[error("the webhook responded with {status}: {body}")]
pub struct Refused {
    pub status: StatusCode,
    /// How long the webhook asks callers to wait.
    pub retry_after: Option<Duration>,
    /// Where a redirect leads.
    pub location: Option<String>,
    body: String,
}

impl Refused {
    pub fn is_temporary(&self) -> bool {
        self.status.is_server_error() || self.status == StatusCode::TOO_MANY_REQUESTS
    }
}

pub fn request(method: Method, url: &Uri, body: Bytes) -> http::Result<Request<Bytes>> {
    Request::builder()
        .method(method)
        .uri(url.query().map_or_else(|| url.path().to_owned(), |query| format!("{}?{query}", url.path())))
        .header(header::HOST, url.authority().map_or("", |authority| authority.as_str()))
        // Some firewalls refuse requests without one.
        .header(header::USER_AGENT, concat!("trireme/", env!("CARGO_PKG_VERSION")))
        .header(header::CONTENT_TYPE, "application/json")
        .header(header::ACCEPT, "application/json, */*")
        .body(body)
}

/// Returns the body of the response. The other side can get the request twice. An idle connection is used only if it leads to
/// `pod`.
pub async fn exchange<C: Into<Connected>>(
    client: &Client,
    mut pod: Option<SocketAddr>,
    request: Request<Bytes>,
    connect: impl Future<Output = Result<C, BoxError>>,
) -> Result<Bytes, BoxError> {
    let limit = REQUEST_LIMIT_BYTES + 2 * request.body().len();
    // The webhook may be closing an idle connection right now, so a new one gets the second try.
    let (sender, response) = if let Some(idle) = client.take_idle(pod)
        && let Ok(sent) = send(idle, request.clone()).await
    {
        sent
    } else {
        let connected: Connected = connect.await?.into();
        pod = connected.pod;
        send(connected.sender, request).await?
    };
    let retry_after = response.headers().get(header::RETRY_AFTER).and_then(|seconds| seconds.to_str().ok()?.parse().ok());
    let status = response.status();
    let location = response.headers().get(header::LOCATION).and_then(|url| Some(url.to_str().ok()?.to_owned()));
    let is_compressed = response.headers().get(header::CONTENT_ENCODING).is_some_and(|encoding| encoding == "gzip");
    let body = response.into_body();
    if !status.is_success() {
        let body = String::from_utf8_lossy(&read_start(body).await).trim().to_owned();
        return Err(Refused { status, retry_after: retry_after.map(Duration::from_secs), location, body }.into());
    }
    let mut body = Limited::new(body, limit);
    let mut bytes = Vec::new();
    while let Some(frame) = body.frame().await {
        bytes.extend_from_slice(&frame?.into_data().unwrap_or_default());
    }
    client.put_idle(pod, sender);
    if is_compressed {
        bytes = run_blocking(move || decompress(&bytes, limit)).await?;
    }
    Ok(bytes.into())
}

/// Object stores serve a compressed file as it is, whatever the request accepts.
fn decompress(compressed: &[u8], limit: usize) -> Result<Vec<u8>, BoxError> {
    let mut bytes = Vec::new();
    GzDecoder::new(compressed).take(limit as u64 + 1).read_to_end(&mut bytes)?;
    if bytes.len() > limit { Err("length limit exceeded".into()) } else { Ok(bytes) }
}

pub async fn send(mut sender: Sender, request: Request<Bytes>) -> hyper::Result<(Sender, Response<Incoming>)> {
    sender.ready().await?;
    let response = sender.send_request(request.map(Full::new)).await?;
    Ok((sender, response))
}

pub fn host(url: &Uri) -> &str {
    url.host().unwrap_or_default().trim_matches(['[', ']'])
}

pub fn port(url: &Uri) -> u16 {
    url.port_u16().unwrap_or(if url.scheme_str() == Some("http") { 80 } else { 443 })
}

/// Why there is no TCP connection to a server. The messages are worded as in Go.
#[derive(Debug, thiserror::Error)]
pub enum ConnectError {
    #[error("dial tcp {host}:{port}: {error}")]
    Dial { host: String, port: u16, error: io::Error },
    #[error("HTTPS_PROXY is not the URL of an HTTP proxy, such as http://proxy:3128")]
    ProxyScheme,
    #[error("proxyconnect tcp: {0}")]
    DialProxy(Box<Self>),
    #[error("proxyconnect tcp: {proxy}: {error}")]
    Tunnel { proxy: String, error: io::Error },
}

/// Uses the machine's `HTTPS_PROXY`, unless its `NO_PROXY` has the server.
pub async fn dial(dialer: &WebhookClients, url: &Uri) -> Result<TcpConnection, ConnectError> {
    static PROXIES: LazyLock<Proxies> = LazyLock::new(|| Proxies { http: String::new(), ..Proxies::from_environment() });
    let Some(proxy) = PROXIES.for_url(url) else { return dial_directly(dialer, url).await };
    if proxy.uri().scheme_str() != Some("http") {
        return Err(ConnectError::ProxyScheme);
    }
    let stream = dial_directly(dialer, proxy.uri()).await.map_err(|error| ConnectError::DialProxy(Box::new(error)))?;
    proxies::tunnel(stream, &proxy, url)
        .await
        .map_err(|error| ConnectError::Tunnel { proxy: host(proxy.uri()).to_owned(), error })
}

pub async fn dial_directly(dialer: &WebhookClients, url: &Uri) -> Result<TcpConnection, ConnectError> {
    let host = host(url);
    let port = port(url);
    dialer.dial(host, port).await.map_err(|error| ConnectError::Dial { host: host.to_owned(), port, error })
}

pub async fn start(stream: impl AsyncRead + AsyncWrite + Send + Unpin + 'static) -> Result<Sender, BoxError> {
    Ok(http1::connect(stream).await?)
}

pub async fn start_tls(
    stream: impl AsyncRead + AsyncWrite + Send + Unpin + 'static,
    tls: &TlsConnector,
    server_name: &str,
) -> Result<Sender, BoxError> {
    let name = ServerName::try_from(server_name.to_owned())?;
    start(lenient_end::wrap(tls.connect(name, stream).await.map_err(|why| format!("tls: {}", tls::explain(why)))?)).await
}

/// Trusts the CAs in PEM, or the machine's CAs if `bundle` is empty.
pub fn trusting(bundle: &[u8]) -> Result<ConfigBuilder<ClientConfig, WantsClientCert>, BoxError> {
    let roots = if bundle.is_empty() { Roots::of_machine() } else { Arc::new(Roots::from_pem(&String::from_utf8_lossy(bundle))) };
    if !bundle.is_empty() && roots.is_empty() {
        return Err("the CA bundle must be one or more certificates in PEM".into());
    }
    Ok(tls::client(tls::server_verifier(roots)))
}
