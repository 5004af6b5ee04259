//! What all connections of a proxy share.

use std::{
    net::SocketAddr,
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicUsize},
    },
    time::Duration,
};

use parking_lot::RwLock;
use rustls::ServerConfig;
use tokio::sync::Semaphore;
use tokio_util::{sync::CancellationToken, task::TaskTracker};

use super::access_log::AccessLog;
use crate::{
    filters::forwarded::Forwarded,
    routes::{Metrics, Router, SourceState},
};

#[derive(Clone, Copy, Debug)]
pub struct Limits {
    /// More connections wait in the kernel.
    pub connections: usize,
    /// For a TLS handshake.
    pub handshake: Duration,
    /// How long a connection may be without a request. The head of a request must be complete within that time.
    pub idle: Duration,
}

impl Default for Limits {
    fn default() -> Self {
        // Longer than the minute for which the load balancers of clouds keep idle connections.
        Limits { connections: 50_000, handshake: Duration::from_secs(10), idle: Duration::from_secs(75) }
    }
}

pub struct Context {
    pub limits: Limits,
    pub router: RwLock<Arc<Router>>,
    /// Without certificates and protocols. It lets clients resume their sessions.
    pub tls: ServerConfig,
    pub metrics: Arc<Metrics>,
    pub unrouted: Arc<SourceState>,
    pub log: AccessLog,
    pub free_connections: Arc<Semaphore>,
    pub free_mirrors: Arc<Semaphore>,
    /// The connections of clients, also after an upgrade.
    pub tasks: TaskTracker,
    /// Another process takes the new connections. The flag is cheaper to read.
    pub draining: CancellationToken,
    pub is_draining: AtomicBool,
}

impl Context {
    pub fn router(&self) -> Arc<Router> {
        self.router.read().clone()
    }
}

/// One connection of a client that speaks HTTP.
pub struct Client {
    pub context: Arc<Context>,
    pub address: SocketAddr,
    pub internal_port: u16,
    /// The name in the TLS handshake, which is empty if there was none. `None` without TLS.
    pub server_name: Option<String>,
    pub forwarded: Forwarded,
    pub begun_requests: AtomicUsize,
    pub ended_requests: AtomicUsize,
    pub is_http2: AtomicBool,
}
