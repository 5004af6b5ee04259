//! What the calls of webhooks share: idle connections, and limits.

use std::{
    collections::VecDeque,
    io,
    net::{IpAddr, SocketAddr, ToSocketAddrs},
    sync::{Arc, Weak},
    time::Duration,
};

use bytes::Bytes;
use futures::{StreamExt, stream::FuturesUnordered};
use http_body_util::Full;
use parking_lot::Mutex;
use serde_json::Value;
use tokio::{
    sync::{OnceCell, Semaphore, SemaphorePermit},
    time::timeout,
};
use tokio_rustls::TlsConnector;
use trireme_transport::{http1, tcp::TcpConnection};

use crate::limits::work_pool::run_blocking;

/// The requests that wait for one webhook. Further calls fail at once, so that a slow webhook cannot fill the memory.
const WAITING_LIMIT_BYTES: usize = 32 * 1024 * 1024;
/// Smaller requests count as this much, which limits the number of connections.
const CALL_MINIMUM_BYTES: usize = 128 * 1024;
const IDLE_CONNECTIONS_LIMIT: usize = 32;
/// Each lookup of a name blocks one of the runtime's few threads for blocking work.
const CONCURRENT_LOOKUPS: usize = 2;
const NEXT_ADDRESS_DELAY: Duration = Duration::from_millis(250);

pub type Sender = http1::Sender<Full<Bytes>>;

/// A connection to a webhook or an aggregated API.
pub struct Connected {
    /// `None` for a URL.
    pub pod: Option<SocketAddr>,
    pub sender: Sender,
}

impl From<Sender> for Connected {
    fn from(sender: Sender) -> Self {
        Self { pod: None, sender }
    }
}

/// The connections to all webhooks.
pub struct WebhookClients {
    /// With the `WebhookClientConfig` of each.
    clients: Mutex<Vec<(Weak<Value>, Arc<Client>)>>,
    lookups: Arc<Semaphore>,
}

pub struct Client {
    pub tls: OnceCell<TlsConnector>,
    /// The oldest first, each with the address of its pod. Connections to a URL have no pod.
    idle: Mutex<VecDeque<(Option<SocketAddr>, Sender)>>,
    waiting_bytes: Semaphore,
}

impl Default for WebhookClients {
    fn default() -> Self {
        Self { clients: Mutex::default(), lookups: Arc::new(Semaphore::new(CONCURRENT_LOOKUPS)) }
    }
}

impl WebhookClients {
    /// Also drops the clients of configurations that no longer exist.
    pub fn get(&self, config: &Arc<Value>) -> Arc<Client> {
        let mut clients = self.clients.lock();
        clients.retain(|(known, _)| known.strong_count() > 0);
        if let Some((_, client)) = clients.iter().find(|(known, _)| known.as_ptr() == Arc::as_ptr(config)) {
            return client.clone();
        }
        let client = Arc::new(Client::default());
        clients.push((Arc::downgrade(config), client.clone()));
        client
    }

    pub async fn dial(&self, host: &str, port: u16) -> io::Result<TcpConnection> {
        if let Ok(address) = host.parse::<IpAddr>() {
            return TcpConnection::connect((address, port)).await;
        }
        let permit = self.lookups.clone().acquire_owned().await;
        let name = (host.to_owned(), port);
        let lookup = run_blocking(move || {
            let _permit = permit;
            name.to_socket_addrs()
        });
        let connected = first_to_connect(lookup.await?, TcpConnection::connect).await;
        connected.unwrap_or_else(|| Err(io::Error::new(io::ErrorKind::NotFound, "the name has no address")))
    }
}

/// Tries the addresses in their order. An attempt that takes long goes on beside the next one, so that an address that drops
/// packets does not use up the time of the call (RFC 8305). Returns the last error if all fail, and `None` if there is no
/// address.
pub async fn first_to_connect<A, T, E, F: Future<Output = Result<T, E>>>(
    mut addresses: impl Iterator<Item = A>,
    connect: impl Fn(A) -> F,
) -> Option<Result<T, E>> {
    let mut attempts = FuturesUnordered::new();
    let mut failure = None;
    loop {
        attempts.extend(addresses.next().map(&connect));
        match timeout(NEXT_ADDRESS_DELAY, attempts.next()).await {
            Ok(Some(Ok(connection))) => return Some(Ok(connection)),
            Ok(Some(Err(error))) => failure = Some(error),
            Ok(None) => return failure.map(Err),
            Err(_still_waiting) => {}
        }
    }
}

impl Default for Client {
    fn default() -> Self {
        Self { tls: OnceCell::new(), idle: Mutex::default(), waiting_bytes: Semaphore::new(WAITING_LIMIT_BYTES) }
    }
}

impl Client {
    /// `None` if too much is waiting for this webhook already.
    pub fn admit(&self, request_bytes: usize) -> Option<SemaphorePermit<'_>> {
        self.waiting_bytes.try_acquire_many(u32::try_from(request_bytes.max(CALL_MINIMUM_BYTES)).ok()?).ok()
    }

    pub fn take_idle(&self, pod: Option<SocketAddr>) -> Option<Sender> {
        let mut idle = self.idle.lock();
        idle.retain(|(_, sender)| !sender.is_closed());
        let position = idle.iter().rposition(|(known, _)| *known == pod)?;
        idle.remove(position).map(|(_, sender)| sender)
    }

    pub fn put_idle(&self, pod: Option<SocketAddr>, sender: Sender) {
        let mut idle = self.idle.lock();
        if idle.len() == IDLE_CONNECTIONS_LIMIT {
            idle.pop_front();
        }
        idle.push_back((pod, sender));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn an_address_that_drops_packets_is_passed_over() {
        let addresses = |ports: &'static [u16]| ports.iter().map(|port| SocketAddr::from(([127, 0, 0, 1], *port)));
        let connect = |address: SocketAddr| async move {
            match address.port() {
                1 => std::future::pending().await,
                2 => Err(io::ErrorKind::ConnectionRefused),
                port => Ok(port),
            }
        };
        assert_eq!(first_to_connect(addresses(&[1, 2, 3, 4]), connect).await, Some(Ok(3)));
        assert_eq!(first_to_connect(addresses(&[2, 2]), connect).await, Some(Err(io::ErrorKind::ConnectionRefused)));
    }
}
