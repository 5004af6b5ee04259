//! How connections to other members are opened, below TLS.

use std::io;

use async_trait::async_trait;
use tokio::io::{AsyncRead, AsyncWrite};
use trireme_primitives::member::MemberId;
use trireme_transport::tcp::TcpConnection;

/// A stream of bytes to another member, before TLS.
pub trait PeerStream: AsyncRead + AsyncWrite + Send + Unpin {}

impl<T: AsyncRead + AsyncWrite + Send + Unpin> PeerStream for T {}

/// Opens connections. Tests and simulations replace the network here.
#[async_trait]
pub trait Dialer: Send + Sync + 'static {
    /// Connects to `target`, which listens at `address` (`host:port`).
    async fn dial(&self, target: MemberId, address: &str) -> io::Result<Box<dyn PeerStream>>;
}

/// Opens TCP connections.
pub struct TcpDialer;

#[async_trait]
impl Dialer for TcpDialer {
    async fn dial(&self, _target: MemberId, address: &str) -> io::Result<Box<dyn PeerStream>> {
        Ok(Box::new(TcpConnection::connect(address).await?))
    }
}
