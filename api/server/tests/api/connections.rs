//! Limits of connections: the size of headers, and the age of a connection.

use std::sync::Arc;

use bytes::Bytes;
use http::Request;
use http_body_util::Full;
use hyper_util::rt::{TokioExecutor, TokioIo};
use rustls::pki_types::{CertificateDer, ServerName, pem::PemObject};
use tokio::net::TcpStream;

use crate::support::{CONNECTION_AGE, CertificateAuthority, TestServer};

type Sender = hyper::client::conn::http2::SendRequest<Full<Bytes>>;

/// An HTTP/2 connection without a certificate.
async fn connect(server: &TestServer) -> (Sender, tokio::task::JoinHandle<Result<(), hyper::Error>>) {
    let ca = CertificateAuthority::new();
    let address = server.listen(&ca).await;
    let mut roots = rustls::RootCertStore::empty();
    roots.add(CertificateDer::from_pem_slice(ca.certificate.as_bytes()).expect("PEM")).expect("a root");
    let provider = Arc::new(rustls::crypto::ring::default_provider());
    let mut tls = rustls::ClientConfig::builder_with_provider(provider)
        .with_safe_default_protocol_versions()
        .expect("protocol versions")
        .with_root_certificates(roots)
        .with_no_client_auth();
    tls.alpn_protocols = vec![b"h2".to_vec()];
    let stream = TcpStream::connect(address).await.expect("a connection");
    let name = ServerName::try_from("localhost").expect("a name");
    let stream = tokio_rustls::TlsConnector::from(Arc::new(tls)).connect(name, stream).await.expect("TLS");
    let (sender, connection) =
        hyper::client::conn::http2::handshake(TokioExecutor::new(), TokioIo::new(stream)).await.expect("HTTP/2");
    (sender, tokio::spawn(connection))
}

/// `kubectl get pods -l 'app in (…)'` with 2,000 names.
#[tokio::test]
async fn long_selectors_are_accepted() {
    let server = TestServer::start().await;
    let (mut sender, _connection) = connect(&server).await;
    let names: Vec<String> = (0..2000).map(|number| format!("application-{number}")).collect();
    let path = format!("https://localhost/version?labelSelector=app+in+({})", names.join(","));
    let request = Request::get(path).body(Full::new(Bytes::new())).expect("a request");
    let response = sender.send_request(request).await.expect("a response");
    assert_eq!(response.status(), 200);
}

/// After a restart of one master, all clients are connected to the others. Without this limit, they would stay there.
#[tokio::test]
async fn an_old_connection_accepts_no_new_requests() {
    let server = TestServer::start().await;
    let (mut sender, connection) = connect(&server).await;
    let get = |path: &str| Request::get(format!("https://localhost{path}")).body(Full::new(Bytes::new())).expect("a request");
    assert_eq!(sender.send_request(get("/version")).await.expect("a response").status(), 200);
    let ended = tokio::time::timeout(CONNECTION_AGE * 20, connection).await.expect("the server asks the client to go");
    ended.expect("no panic").expect("it ends without an error");
    assert!(sender.send_request(get("/version")).await.is_err_and(|error| error.is_canceled() || error.is_closed()));
}
