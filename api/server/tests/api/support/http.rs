//! HTTP/1.1 servers and clients that can upgrade their connections.

use std::{convert::Infallible, net::SocketAddr, sync::Arc};

use bytes::Bytes;
use http::{Request, Response, header};
use http_body_util::Full;
use hyper::{body::Incoming, client::conn::http1 as client, server::conn::http1 as server, service::service_fn};
use hyper_util::rt::TokioIo;
use rustls::pki_types::ServerName;
use tokio::{
    io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt, copy_bidirectional},
    net::{TcpListener, TcpStream},
};

use super::{CertificateAuthority, TestServer};

pub type MockResponse = Response<Full<Bytes>>;

/// Serves on a free port of this machine.
pub async fn serve<Handling>(
    tls: Option<Arc<rustls::ServerConfig>>,
    handle: impl Fn(Request<Incoming>) -> Handling + Clone + Send + Sync + 'static,
) -> SocketAddr
where
    Handling: Future<Output = MockResponse> + Send + 'static,
{
    let listener = TcpListener::bind("127.0.0.1:0").await.expect("a port");
    let address = listener.local_addr().expect("an address");
    tokio::spawn(async move {
        while let Ok((stream, _)) = listener.accept().await {
            let (tls, handle) = (tls.clone(), handle.clone());
            tokio::spawn(async move {
                match tls {
                    None => serve_connection(stream, handle).await,
                    Some(tls) => {
                        // A client may not trust the certificate.
                        let Ok(stream) = tokio_rustls::TlsAcceptor::from(tls).accept(stream).await else { return };
                        serve_connection(stream, handle).await;
                    }
                }
            });
        }
    });
    address
}

async fn serve_connection<Stream, Handling>(stream: Stream, handle: impl Fn(Request<Incoming>) -> Handling)
where
    Stream: AsyncRead + AsyncWrite + Send + Unpin + 'static,
    Handling: Future<Output = MockResponse>,
{
    let service = service_fn(|request| async { Ok::<_, Infallible>(handle(request).await) });
    // Clients may close their connections at any time.
    let _ = server::Builder::new().serve_connection(TokioIo::new(stream), service).with_upgrades().await;
}

pub fn respond(code: u16, body: impl Into<Bytes>) -> MockResponse {
    Response::builder().status(code).body(Full::new(body.into())).expect("a response")
}

/// Accepts an upgrade. Then sends one line with the request, and everything that the client sends.
pub fn echo(mut request: Request<Incoming>) -> MockResponse {
    let line = format!("{} {}\n", request.method(), request.uri());
    let mut accepted = respond(101, "");
    for name in [header::CONNECTION, header::UPGRADE, header::SEC_WEBSOCKET_PROTOCOL] {
        accepted.headers_mut().extend(request.headers().get(&name).cloned().map(|value| (name, value)));
    }
    tokio::spawn(async move {
        let mut stream = TokioIo::new(hyper::upgrade::on(&mut request).await.expect("an upgrade"));
        stream.write_all(line.as_bytes()).await.expect("a line");
        let (mut input, mut output) = tokio::io::split(stream);
        let _ = tokio::io::copy(&mut input, &mut output).await;
        let _ = output.shutdown().await;
    });
    accepted
}

/// The agent of a node. It answers most requests with their path, and opens connections to ports of this machine instead of pods.
pub async fn start_agent(ca: &CertificateAuthority, node: &str) -> SocketAddr {
    let tls = ca.server_config_of(&format!("system:node:{node}"), Some("system:nodes"));
    serve(Some(tls), |mut request| async {
        let path = request.uri().path_and_query().map(ToString::to_string).unwrap_or_default();
        if let Some(target) = path.strip_prefix("/dial/10.1.0.7/") {
            let Ok(mut pod) = TcpStream::connect(("127.0.0.1", target.parse().expect("a port"))).await else {
                return respond(502, "connection refused\n");
            };
            tokio::spawn(async move {
                let mut stream = TokioIo::new(hyper::upgrade::on(&mut request).await.expect("an upgrade"));
                let _ = copy_bidirectional(&mut stream, &mut pod).await;
            });
            return respond(101, "");
        }
        match path {
            path if path.contains("/b?") => respond(404, "no such container"),
            _ if request.headers().contains_key(header::UPGRADE) => echo(request),
            path => respond(200, path),
        }
    })
    .await
}

/// A connection that leaves HTTP with the first request.
pub struct Upgraded {
    pub headers: http::HeaderMap,
    pub stream: TokioIo<hyper::upgrade::Upgraded>,
}

impl Upgraded {
    /// Reads the next bytes.
    pub async fn read(&mut self) -> String {
        let mut buffer = vec![0; 4096];
        let length = self.stream.read(&mut buffer).await.expect("data");
        String::from_utf8_lossy(&buffer[..length]).into_owned()
    }
}

impl TestServer {
    /// Sends an upgrade request over TLS as a member of `system:masters`. Returns the connection, or the response that refuses
    /// it.
    pub async fn upgrade(
        &self,
        ca: &CertificateAuthority,
        request: http::request::Builder,
    ) -> Result<Upgraded, Response<Incoming>> {
        let address = self.listen(ca).await;
        let stream = TcpStream::connect(address).await.expect("a connection");
        let tls = tokio_rustls::TlsConnector::from(Arc::new(ca.client_config("admin", Some("system:masters"))));
        let stream = tls.connect(ServerName::try_from("localhost").expect("a name"), stream).await.expect("TLS");
        let (mut sender, connection) = client::handshake(TokioIo::new(stream)).await.expect("HTTP");
        tokio::spawn(connection.with_upgrades());
        let request = request.header("host", "localhost").body(Full::new(Bytes::new())).expect("a request");
        let response = sender.send_request(request).await.expect("a response");
        if response.status() != 101 {
            return Err(response);
        }
        let headers = response.headers().clone();
        Ok(Upgraded { headers, stream: TokioIo::new(hyper::upgrade::on(response).await.expect("an upgrade")) })
    }
}
