//! What all connections of a proxy share.

use std::{
    path::PathBuf,
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicUsize},
    },
    time::Duration,
};

use bytes::Bytes;
use futures::future::BoxFuture;
use http::{Response, request::Parts};
use http_body_util::combinators::UnsyncBoxBody;
use parking_lot::RwLock;
use tokio::sync::Semaphore;
use tokio_util::{sync::CancellationToken, task::TaskTracker};
use trireme_primitives::clock::Clock;

use super::access_log::AccessLog;
use crate::{
    filters::forwarded::Forwarded,
    routes::{Metrics, Router, SourceState},
    tls::ClientCertificate,
};

pub type BoxedBody = UnsyncBoxBody<Bytes, std::io::Error>;

#[derive(Clone, Copy, Debug)]
pub struct Limits {
    /// More connections wait in the kernel.
    pub connections: usize,
    /// For a TLS handshake.
    pub handshake: Duration,
    /// How long a connection may be without a request. The head of a request must be complete within that time.
    pub idle: Duration,
    /// The rest of a longer body is passed on as it arrives.
    pub buffered_body_bytes: u64,
    /// For all buffered bodies together. What does not fit into memory goes to the disk, and what does not fit there gets 503.
    pub buffer_memory_bytes: usize,
    pub buffer_disk_bytes: usize,
}

impl Default for Limits {
    fn default() -> Self {
        // Longer than the minute for which the load balancers of clouds keep idle connections.
        let idle = Duration::from_secs(75);
        Limits {
            connections: 50_000,
            handshake: Duration::from_secs(10),
            idle,
            buffered_body_bytes: 256 << 20,
            buffer_memory_bytes: 32 << 20,
            buffer_disk_bytes: 2 << 30,
        }
    }
}

pub struct ProxyContext {
    pub limits: Limits,
    pub router: RwLock<Arc<Router>>,
    /// Routes a request without a body that the gateway sends to one of its own hosts.
    pub route_own: fn(Arc<Client>, Parts) -> BoxFuture<'static, Response<BoxedBody>>,
    pub clock: Arc<dyn Clock>,
    /// For buffered bodies.
    pub dir: PathBuf,
    pub metrics: Arc<Metrics>,
    pub unrouted: Arc<SourceState>,
    pub log: AccessLog,
    pub free_connections: Arc<Semaphore>,
    pub free_mirrors: Arc<Semaphore>,
    /// One permit for each byte.
    pub free_buffer_memory: Arc<Semaphore>,
    pub free_buffer_disk: Arc<Semaphore>,
    /// The connections of clients, also after an upgrade.
    pub tasks: TaskTracker,
    /// Another process takes the new connections. The flag is cheaper to read.
    pub draining: CancellationToken,
    pub is_draining: AtomicBool,
}

impl ProxyContext {
    pub fn router(&self) -> Arc<Router> {
        self.router.read().clone()
    }
}

/// One connection of a client that speaks HTTP.
pub struct Client {
    pub context: Arc<ProxyContext>,
    pub internal_port: u16,
    /// The name in the TLS handshake, which is empty if there was none. `None` without TLS.
    pub server_name: Option<String>,
    /// `None` unless the listener of the handshake has asked for one.
    pub certificate: Option<Arc<ClientCertificate>>,
    pub forwarded: Arc<Forwarded>,
    /// The gateway itself sends the requests, for that client.
    pub is_own: bool,
    pub counts: Arc<Counts>,
}

/// The requests of one connection.
#[derive(Default)]
pub struct Counts {
    pub begun: AtomicUsize,
    /// The number of the last request that has been read to its end.
    pub read: AtomicUsize,
    pub ended: AtomicUsize,
    pub is_http2: AtomicBool,
}
