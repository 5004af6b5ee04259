//! Opens TLS connections to servers, and gRPC channels over them. Every client connection of a process starts here.

use std::{io, sync::Arc};

use anyhow::Result;
use hyper_util::rt::TokioIo;
use rustls::{ClientConfig, pki_types::ServerName};
use tokio::{
    io::{AsyncRead, AsyncWrite},
    net::ToSocketAddrs,
};
use tokio_rustls::{TlsConnector, client::TlsStream};
use tonic::transport::{Channel, Endpoint};

use crate::tcp::TcpConnection;

/// A name in every master's certificate, independent of the master's addresses.
pub const MASTER: &str = "kubernetes";

/// Opens a connection to `address`. The server must have a certificate for `name`. `tls` determines the protocol.
///
/// # Errors
/// If no server listens there, or if its certificate is not valid for `name`.
pub async fn dial(address: impl ToSocketAddrs, name: &str, tls: &Arc<ClientConfig>) -> io::Result<TlsStream<TcpConnection>> {
    secure(TcpConnection::connect(address).await?, name, tls).await
}

/// As [`dial`], over a connection that the caller has opened.
///
/// # Errors
/// If the server's certificate is not valid for `name`.
pub async fn secure<Stream: AsyncRead + AsyncWrite + Unpin>(
    stream: Stream,
    name: &str,
    tls: &Arc<ClientConfig>,
) -> io::Result<TlsStream<Stream>> {
    let name = ServerName::try_from(name.to_owned()).map_err(io::Error::other)?;
    TlsConnector::from(Arc::clone(tls)).connect(name, stream).await.map_err(trireme_x509::tls::explain)
}

/// Restricts a configuration to one protocol, such as `h2` or `http/1.1`.
pub fn speaking(protocol: &str, mut tls: ClientConfig) -> Arc<ClientConfig> {
    tls.alpn_protocols = vec![protocol.as_bytes().to_vec()];
    Arc::new(tls)
}

/// Opens a gRPC channel to the master at `address` (`host:port`). `tls` must offer `h2`.
///
/// # Errors
/// The innermost cause, without the errors of the layers above it.
pub async fn channel(address: &str, tls: &Arc<ClientConfig>) -> Result<Channel> {
    let tls = Arc::clone(tls);
    let address = address.to_owned();
    let connector = tower::service_fn(move |_: http::Uri| {
        let tls = Arc::clone(&tls);
        let address = address.clone();
        async move { dial(&address, MASTER, &tls).await.map(TokioIo::new) }
    });
    // The URI is never resolved, because the connector has the address.
    Endpoint::from_static("http://master").connect_with_connector(connector).await.map_err(|error| {
        let mut cause: &dyn std::error::Error = &error;
        while let Some(deeper) = cause.source() {
            cause = deeper;
        }
        anyhow::anyhow!("{cause}")
    })
}
