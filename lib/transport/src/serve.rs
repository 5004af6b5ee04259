//! The accept loop of every server: accepts connections, finishes TLS handshakes, and closes connections at shutdown.

use std::{io, net::SocketAddr, sync::Arc, time::Duration};

use rustls::ServerConfig;
use socket2::{SockFilter, SockRef, Socket};
use tokio::{
    io::{AsyncRead, AsyncWrite},
    task::{JoinError, JoinSet},
};
use tokio_rustls::{TlsAcceptor, server::TlsStream};
use tokio_util::sync::CancellationToken;

use crate::tcp::{Listener, TcpConnection};

const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(10);
/// The pause after a failed accept, which usually means that the process has no free file descriptors.
const ACCEPT_RETRY_DELAY: Duration = Duration::from_millis(100);

/// Keeps the port of a listener open until it is dropped, and can make it silent.
pub struct Gate(Socket);

impl Gate {
    /// # Errors
    /// When the process has no free file descriptor.
    pub fn of(listener: &Listener) -> io::Result<Self> {
        let Listener::Kernel(listener) = listener else { return Err(io::ErrorKind::Unsupported.into()) };
        SockRef::from(listener).try_clone().map(Self)
    }

    /// Drops the first packet of each new connection. Its client sends it again a second later, while a closed port would make it
    /// give up. So the address can move to another machine meanwhile.
    ///
    /// # Errors
    /// When the kernel has no socket filters.
    pub fn ignore_new_connections(&self) -> io::Result<()> {
        // Classic BPF, which sees the TCP header first.
        const LOAD_BYTE: u16 = 0x30;
        const JUMP_IF_BIT_IS_SET: u16 = 0x45;
        const ACCEPT_BYTES: u16 = 0x06;
        const FLAGS_OFFSET: u32 = 13;
        const SYN: u32 = 0x02;
        self.0.attach_filter(&[
            SockFilter::new(LOAD_BYTE, 0, 0, FLAGS_OFFSET),
            SockFilter::new(JUMP_IF_BIT_IS_SET, 0, 1, SYN),
            SockFilter::new(ACCEPT_BYTES, 0, 0, 0),
            SockFilter::new(ACCEPT_BYTES, 0, 0, u32::MAX),
        ])
    }
}

/// Open connections. Dropping this closes them.
#[must_use = "dropping it closes the connections"]
pub struct Connections(JoinSet<()>);

/// Accepts connections until `shutdown` is cancelled. Runs `serve` for each connection, in a new task.
pub async fn accept<Serving>(
    listener: impl Into<Listener>,
    shutdown: &CancellationToken,
    mut serve: impl FnMut(TcpConnection, SocketAddr) -> Serving,
) -> Connections
where
    Serving: Future<Output = ()> + Send + 'static,
{
    let listener = listener.into();
    let mut connections = JoinSet::new();
    loop {
        tokio::select! {
            () = shutdown.cancelled() => return Connections(connections),
            accepted = listener.accept() => match accepted {
                Ok((stream, peer)) => {
                    connections.spawn(serve(stream, peer));
                }
                Err(error) => {
                    tracing::warn!(%error, "failed to accept a connection; retrying");
                    tokio::time::sleep(ACCEPT_RETRY_DELAY).await;
                }
            },
            Some(ended) = connections.join_next() => log_panic(ended),
        }
    }
}

impl Connections {
    /// Waits up to `limit` until all connections have ended, then closes the rest.
    pub async fn drain(mut self, limit: Duration) {
        let ended = async {
            while let Some(ended) = self.0.join_next().await {
                log_panic(ended);
            }
        };
        if tokio::time::timeout(limit, ended).await.is_err() {
            tracing::info!(open = self.0.len(), "closing connections that are still open");
            self.0.shutdown().await;
        }
    }
}

fn log_panic(ended: Result<(), JoinError>) {
    if let Err(error) = ended
        && error.is_panic()
    {
        tracing::error!(%error, "serving a connection panicked");
    }
}

/// Finishes the TLS handshake of a new connection. `None` if it fails or takes too long.
pub async fn handshake<Stream: AsyncRead + AsyncWrite + Unpin>(
    stream: Stream,
    peer: SocketAddr,
    tls: Arc<ServerConfig>,
) -> Option<TlsStream<Stream>> {
    match tokio::time::timeout(HANDSHAKE_TIMEOUT, TlsAcceptor::from(tls).accept(stream)).await {
        Ok(Ok(stream)) => Some(stream),
        Ok(Err(error)) => {
            tracing::debug!(%peer, %error, "TLS handshake failed");
            None
        }
        Err(_) => None,
    }
}

#[cfg(test)]
mod tests {
    use std::net::Ipv4Addr;

    use tokio::{
        io::{AsyncReadExt, AsyncWriteExt},
        net::{TcpListener, TcpStream},
    };

    use super::*;

    #[tokio::test]
    async fn many_clients_connect_while_the_server_is_busy() {
        let listener = crate::tcp::listen((Ipv4Addr::LOCALHOST, 0).into()).unwrap();
        let mut clients = Vec::new();
        for _ in 0..300 {
            let connecting = TcpStream::connect(listener.local_addr().unwrap());
            clients.push(tokio::time::timeout(Duration::from_secs(5), connecting).await.unwrap().unwrap());
        }
    }

    #[tokio::test]
    async fn draining_waits_for_connections_and_then_closes_them() {
        let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).await.unwrap();
        let address = listener.local_addr().unwrap();
        let shutdown = CancellationToken::new();
        let accepting = tokio::spawn({
            let shutdown = shutdown.clone();
            async move {
                accept(listener, &shutdown, |mut stream, _| async move {
                    let pause = stream.read_u8().await.unwrap();
                    stream.write_u8(pause).await.unwrap();
                    tokio::time::sleep(Duration::from_millis(u64::from(pause) * 100)).await;
                    let _ = stream.write_u8(0).await;
                })
                .await
            }
        });
        let mut clients = Vec::new();
        for pause in [1, 100] {
            let mut client = TcpStream::connect(address).await.unwrap();
            client.write_u8(pause).await.unwrap();
            assert_eq!(client.read_u8().await.unwrap(), pause);
            clients.push(client);
        }
        shutdown.cancel();
        accepting.await.unwrap().drain(Duration::from_secs(1)).await;
        assert_eq!(clients[0].read_u8().await.unwrap(), 0, "this connection had enough time");
        let closed = clients[1].read_u8().await.unwrap_err();
        assert_eq!(closed.kind(), std::io::ErrorKind::UnexpectedEof, "this connection took too long");
        let refused = TcpStream::connect(address).await.unwrap_err();
        assert_eq!(refused.kind(), std::io::ErrorKind::ConnectionRefused, "the listener is closed");
    }
}
