//! HTTP/1.1 and TLS for the requests to webhooks and identity providers.

use std::{
    net::SocketAddr,
    sync::{Arc, LazyLock},
    time::Duration,
};

use bytes::Bytes;
use http::{Method, Request, Response, StatusCode, Uri, header};
use http_body_util::{BodyExt, Full, Limited};
use hyper::body::Incoming;
use rustls::{
    ClientConfig, ConfigBuilder, RootCertStore,
    client::WantsClientCert,
    pki_types::{CertificateDer, ServerName, pem::PemObject},
};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio_rustls::TlsConnector;
use trireme_transport::{http1, tcp::TcpConnection, trusted_tls};

use super::{
    connections::{Client, Connected, Sender, WebhookClients},
    lenient_end,
};
use crate::http::body::{BoxError, REQUEST_LIMIT_BYTES, read_start};

/// For the servers that flags name. Lookups block threads that the store needs, too, so all share one limit. The webhooks of custom
/// resources have another one.
pub static CONFIGURED_SERVERS: LazyLock<WebhookClients> = LazyLock::new(WebhookClients::default);

/// An answer other than 2xx.
#[derive(Debug, thiserror::Error)]
#[error("the webhook responded with {status}: {body}")]
pub struct Refused {
    pub status: StatusCode,
    /// How long the webhook asks callers to wait.
    pub retry_after: Option<Duration>,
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

/// Returns the body of the answer. The other side can get the request twice. An idle connection is used only if it leads to `pod`.
pub async fn exchange<C: Into<Connected>>(
    client: &Client,
    mut pod: Option<SocketAddr>,
    request: Request<Bytes>,
    connect: impl Future<Output = Result<C, BoxError>>,
) -> Result<Bytes, BoxError> {
    let limit = REQUEST_LIMIT_BYTES + 2 * request.body().len();
    // The webhook may be closing an idle connection right now, so a new one gets the second try.
    let (sender, answer) = if let Some(idle) = client.take_idle(pod)
        && let Ok(answered) = send(idle, request.clone()).await
    {
        answered
    } else {
        let connected: Connected = connect.await?.into();
        pod = connected.pod;
        send(connected.sender, request).await?
    };
    let retry_after = answer.headers().get(header::RETRY_AFTER).and_then(|seconds| seconds.to_str().ok()?.parse().ok());
    let status = answer.status();
    let body = answer.into_body();
    if !status.is_success() {
        let body = String::from_utf8_lossy(&read_start(body).await).trim().to_owned();
        return Err(Refused { status, retry_after: retry_after.map(Duration::from_secs), body }.into());
    }
    let mut body = Limited::new(body, limit);
    let mut bytes = Vec::new();
    while let Some(frame) = body.frame().await {
        bytes.extend_from_slice(&frame?.into_data().unwrap_or_default());
    }
    client.put_idle(pod, sender);
    Ok(bytes.into())
}

pub async fn send(mut sender: Sender, request: Request<Bytes>) -> hyper::Result<(Sender, Response<Incoming>)> {
    sender.ready().await?;
    let answer = sender.send_request(request.map(Full::new)).await?;
    Ok((sender, answer))
}

pub fn host(url: &Uri) -> &str {
    url.host().unwrap_or_default().trim_matches(['[', ']'])
}

pub async fn dial(dialer: &WebhookClients, url: &Uri) -> Result<TcpConnection, String> {
    let host = host(url);
    let port = url.port_u16().unwrap_or(if url.scheme_str() == Some("http") { 80 } else { 443 });
    dialer.dial(host, port).await.map_err(|why| format!("dial tcp {host}:{port}: {why}"))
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
    start(lenient_end::wrap(tls.connect(name, stream).await.map_err(|why| format!("tls: {why}"))?)).await
}

/// Trusts the authorities in PEM, or those of the machine if `bundle` is empty.
pub fn trusting(bundle: &[u8]) -> Result<ConfigBuilder<ClientConfig, WantsClientCert>, BoxError> {
    static SYSTEM: LazyLock<Arc<RootCertStore>> = LazyLock::new(|| {
        let mut roots = RootCertStore::empty();
        roots.add_parsable_certificates(rustls_native_certs::load_native_certs().certs);
        Arc::new(roots)
    });
    let builder = ClientConfig::builder_with_provider(Arc::new(rustls::crypto::ring::default_provider()));
    let builder = builder.with_safe_default_protocol_versions()?;
    if bundle.is_empty() {
        return Ok(builder.with_root_certificates(SYSTEM.clone()));
    }
    let verifier = trusted_tls::verifier(CertificateDer::pem_slice_iter(bundle).map_while(Result::ok).collect());
    let verifier = verifier.ok_or("the CA bundle must be one or more certificates in PEM")?;
    Ok(builder.dangerous().with_custom_certificate_verifier(verifier))
}
