//! The sockets of the server, and what both kinds have in common.

use std::{convert::Infallible, io, net::SocketAddr, sync::Arc};

use tokio::net::TcpListener;

use super::{handler::Handler, quota::Quota, tcp::serve_tcp, udp::UdpServer};

/// Queries that wait for other servers.
const MAX_WAITING: usize = 4096;
/// Less than half of the questions that can wait, so that two clients that ask for names of a dead domain do not stop all others.
const MAX_WAITING_PER_CLIENT: usize = 128;

/// The sockets of one address.
pub struct Sockets {
    udp: std::net::UdpSocket,
    tcp: TcpListener,
}

impl Sockets {
    pub async fn bind(address: SocketAddr) -> io::Result<Sockets> {
        let tcp = TcpListener::bind(address).await?;
        // With port 0, as in tests, both get the same port.
        Ok(Sockets { udp: std::net::UdpSocket::bind(tcp.local_addr()?)?, tcp })
    }

    #[cfg(test)]
    pub fn local_address(&self) -> io::Result<SocketAddr> {
        self.tcp.local_addr()
    }

    /// Answers queries.
    ///
    /// # Errors
    /// If there can be no thread for it.
    pub async fn serve(self, handler: Arc<Handler>) -> io::Result<Infallible> {
        let waiting = Quota::new(MAX_WAITING, MAX_WAITING_PER_CLIENT);
        let _udp = UdpServer::start(self.udp, handler.clone(), waiting.clone())?;
        Ok(serve_tcp(self.tcp, &handler, &waiting).await)
    }
}
