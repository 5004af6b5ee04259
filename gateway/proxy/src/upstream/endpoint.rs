//! One address behind a Service, and the connections to it.

use std::{
    collections::VecDeque,
    io,
    net::{IpAddr, SocketAddr},
    sync::Arc,
    time::Duration,
};

use http::{Request, Response, Version};
use hyper::{
    body::Incoming,
    client::conn::{TrySendError, http1},
    rt::Executor,
};
use hyper_util::rt::TokioIo;
use nix::sys::socket::{setsockopt, sockopt::IpBindAddressNoPort};
use parking_lot::{Mutex, RwLock};
use tokio::{
    net::TcpSocket,
    time::{Instant, timeout},
};
use tokio_util::{either::Either, sync::CancellationToken};
use trireme_transport::tcp::TcpConnection;

use super::{
    guard::Guard,
    shared_connection::{RequestBody, SharedConnection, Stream, UntilLost},
    tls::Connector,
};
use crate::messages::Protected;

/// Of a request or a response. nginx limits only their size.
pub const MAX_HEADERS: usize = 1000;
const MAX_IDLE_CONNECTIONS: usize = 512;
/// nginx and Tomcat keep an idle connection longer. Node.js, uvicorn and gunicorn close it after 2 to 5 seconds, and a request
/// that crosses that is sent again if it may be repeated.
const IDLE_TIMEOUT: Duration = Duration::from_secs(50);
/// An endpoint that could not be reached gets no requests for this long, if there are others.
const FAILURE_PAUSE: Duration = Duration::from_secs(2);
/// After this time, a latency has about a third of its weight left. ingress-nginx uses the same time.
const LATENCY_DECAY: Duration = Duration::from_secs(10);

/// What the endpoints of a pool share.
pub struct Dialer {
    pub tls: Option<Connector>,
    pub guard: Option<Guard>,
    /// The limit of a response's head, and of what is buffered of its body.
    pub buffer_bytes: u32,
    pub machine: Arc<RwLock<Machine>>,
}

/// What the agent has said about this node and its cluster.
#[derive(Default)]
pub struct Machine {
    pub sources: Vec<IpAddr>,
    pub protected: Option<Protected>,
}

pub struct Endpoint {
    pub address: SocketAddr,
    /// For cookies.
    pub id: u64,
    dialer: Arc<Dialer>,
    idle: Mutex<VecDeque<(http1::SendRequest<RequestBody>, Instant)>>,
    shared: tokio::sync::Mutex<Vec<Arc<SharedConnection>>>,
    /// A moving average in seconds, and when it was last updated.
    latency: Mutex<Option<(f64, Instant)>>,
    paused_until: Mutex<Option<Instant>>,
    /// Cancelled when the endpoint's machine stops responding, which ends the endpoint's connections.
    pub lost: CancellationToken,
}

pub enum SendError {
    /// The endpoint has not seen the request. `is_stale` if only an old connection was closed.
    Unsent {
        request: Box<Request<RequestBody>>,
        cause: io::Error,
        is_stale: bool,
    },
    Failed {
        cause: hyper::Error,
        is_stale: bool,
    },
}

/// The use of a connection for one exchange. When this is dropped, the connection is free for the next one.
pub enum ConnectionGuard {
    Whole { sender: Option<http1::SendRequest<RequestBody>>, endpoint: Arc<Endpoint> },
    Stream { _connection: Arc<SharedConnection> },
}

impl Drop for ConnectionGuard {
    fn drop(&mut self) {
        let ConnectionGuard::Whole { sender, endpoint } = self else { return };
        let Some(sender) = sender.take().filter(|sender| !sender.is_closed()) else { return };
        let mut idle = endpoint.idle.lock();
        if idle.len() == MAX_IDLE_CONNECTIONS {
            idle.pop_front();
        }
        idle.push_back((sender, Instant::now()));
    }
}

impl Endpoint {
    pub(super) fn new(address: SocketAddr, dialer: Arc<Dialer>) -> Endpoint {
        Endpoint {
            address,
            id: xxhash_rust::xxh3::xxh3_64(address.to_string().as_bytes()),
            dialer,
            idle: Mutex::default(),
            shared: tokio::sync::Mutex::default(),
            latency: Mutex::default(),
            paused_until: Mutex::default(),
            lost: CancellationToken::new(),
        }
    }

    pub fn is_paused(&self) -> bool {
        self.paused_until.lock().is_some_and(|until| Instant::now() < until)
    }

    /// It fades, so that an endpoint that was slow gets another chance.
    pub(super) fn latency_seconds(&self) -> f64 {
        self.latency.lock().map_or(0.0, |(average, updated)| average * remaining_weight(updated))
    }

    pub fn note_latency(&self, took: Duration) {
        let mut latency = self.latency.lock();
        let (average, weight) = latency.map_or((0.0, 0.0), |(average, updated)| (average, remaining_weight(updated)));
        *latency = Some((average * weight + took.as_secs_f64() * (1.0 - weight), Instant::now()));
    }

    pub(super) fn close_idle_connections(&self) {
        self.idle.lock().retain(|(sender, since)| !sender.is_closed() && since.elapsed() < IDLE_TIMEOUT);
        if let Ok(mut shared) = self.shared.try_lock() {
            while shared.len() > 1 && shared.last().is_some_and(|sender| Arc::strong_count(sender) == 1) {
                shared.pop();
            }
        }
    }

    /// `protocol` is offered if the backend speaks TLS.
    pub async fn connect(&self, connect_timeout: Duration, protocol: Option<&str>) -> io::Result<Stream> {
        let connecting = self.lost.run_until_cancelled(timeout(connect_timeout, self.dial(protocol)));
        let connected = connecting.await.and_then(Result::ok).unwrap_or_else(|| Err(io::ErrorKind::TimedOut.into()));
        *self.paused_until.lock() = connected.is_err().then(|| Instant::now() + FAILURE_PAUSE);
        connected
    }

    async fn dial(&self, protocol: Option<&str>) -> io::Result<Stream> {
        if let Some(guard) = &self.dialer.guard {
            guard.check(self.address.ip(), self.dialer.machine.read().protected.as_ref())?;
        }
        let socket = if self.address.is_ipv4() { TcpSocket::new_v4()? } else { TcpSocket::new_v6()? };
        let source = self.dialer.machine.read().sources.iter().copied().find(|source| source.is_ipv4() == self.address.is_ipv4());
        if let Some(source) = source {
            // Otherwise the connections to all endpoints together would have only the ports of one address.
            setsockopt(&socket, IpBindAddressNoPort, &true)?;
            socket.bind(SocketAddr::new(source, 0))?;
        }
        let stream = TcpConnection::new(socket.connect(self.address).await?);
        match &self.dialer.tls {
            None => Ok(Either::Left(stream)),
            Some(tls) => Ok(Either::Right(Box::new(tls.connect(stream, self.address, protocol).await?))),
        }
    }

    /// Speaks the version of HTTP that the request has. `may_reuse` is whether an idle connection will do.
    pub async fn send(
        self: &Arc<Self>,
        request: Request<RequestBody>,
        connect_timeout: Duration,
        may_reuse: bool,
    ) -> Result<(Response<Incoming>, ConnectionGuard), SendError> {
        let unsent = |request, cause| SendError::Unsent { request: Box::new(request), cause, is_stale: false };
        if request.version() == Version::HTTP_2 {
            let (connection, is_old) = match Box::pin(self.shared_connection(connect_timeout)).await {
                Ok(connection) => connection,
                Err(cause) => return Err(unsent(request, cause)),
            };
            let response = connection.sender.clone().try_send_request(request).await.map_err(|error| failure(error, is_old))?;
            return Ok((response, ConnectionGuard::Stream { _connection: connection }));
        }
        let idle = if may_reuse { self.take_idle() } else { None };
        let is_old = idle.is_some();
        let mut sender = match idle {
            Some(sender) => sender,
            None => match Box::pin(self.new_connection(connect_timeout)).await {
                Ok(sender) => sender,
                Err(cause) => return Err(unsent(request, cause)),
            },
        };
        let response = sender.try_send_request(request).await.map_err(|error| failure(error, is_old))?;
        Ok((response, ConnectionGuard::Whole { sender: Some(sender), endpoint: self.clone() }))
    }

    /// The one that was used last, so that the others can expire.
    fn take_idle(&self) -> Option<http1::SendRequest<RequestBody>> {
        let mut idle = self.idle.lock();
        let position = idle.iter().rposition(|(sender, _)| sender.is_ready())?;
        idle.remove(position).map(|(sender, _)| sender)
    }

    async fn new_connection(&self, connect_timeout: Duration) -> io::Result<http1::SendRequest<RequestBody>> {
        let stream = TokioIo::new(self.connect(connect_timeout, Some("http/1.1")).await?);
        let mut builder = http1::Builder::new();
        builder.max_buf_size(self.dialer.buffer_bytes as usize).max_headers(MAX_HEADERS);
        // Some programs tell names apart by their case, although HTTP does not.
        builder.preserve_header_case(true).title_case_headers(true);
        let (sender, connection) = builder.handshake(stream).await.map_err(io::Error::other)?;
        UntilLost(self.lost.clone()).execute(connection.with_upgrades());
        Ok(sender)
    }

    /// Also returns whether the connection was there before.
    async fn shared_connection(&self, connect_timeout: Duration) -> io::Result<(Arc<SharedConnection>, bool)> {
        let mut shared = timeout(connect_timeout, self.shared.lock()).await?;
        shared.retain(|connection| !connection.sender.is_closed());
        if let Some(connection) = shared.iter().find(|connection| connection.has_room()) {
            return Ok((connection.clone(), true));
        }
        let stream = self.connect(connect_timeout, Some("h2")).await?;
        let connection = Arc::new(SharedConnection::start(stream, UntilLost(self.lost.clone()), self.dialer.buffer_bytes).await?);
        shared.push(connection.clone());
        Ok((connection, false))
    }
}

fn remaining_weight(updated: Instant) -> f64 {
    (-updated.elapsed().div_duration_f64(LATENCY_DECAY)).exp()
}

fn failure(mut error: TrySendError<Request<RequestBody>>, is_stale: bool) -> SendError {
    match error.take_message() {
        Some(request) => SendError::Unsent { request: Box::new(request), cause: io::Error::other(error.into_error()), is_stale },
        None => SendError::Failed { cause: error.into_error(), is_stale },
    }
}
