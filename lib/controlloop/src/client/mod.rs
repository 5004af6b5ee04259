//! A Kubernetes client that knows all masters and fails over between them.
//!
//! # Flow
//!
//! 1. All masters have certificates for the same names. So the client always connects to `kubernetes`, and [`FailoverConnector`]
//!    chooses the master: the first one that accepts a connection and finishes the TLS handshake in time.
//! 2. All requests share that HTTP/2 connection. [`requests`] reports how each request ends, and [`ping_monitor`] how fast the
//!    master responds to pings.
//! 3. From these reports, the state machine in [`failover`] decides when the client leaves the master. It also lengthens the
//!    timeouts while the masters are busy.
//! 4. To leave, [`Masters`] closes the connection. Its requests and watches fail, and the next request connects to the next
//!    master.
//!
//! # Guarantees
//!
//! The client never sends a request twice. Callers decide whether to retry, because a write that has failed in this way may have
//! been applied. Informers resume their watches from their resourceVersion, which means the same on every master.
//!
//! # Caveats
//!
//! A master without a quorum still responds to pings and serves reads from its cache. So a client leaves such a master only when
//! its requests fail. A node notices this at its next heartbeat.

mod failover;
#[cfg(test)]
mod failover_tests;
pub mod kubeconfig;
mod masters;
mod ping_monitor;
mod requests;

use std::{
    future::Future,
    io,
    pin::Pin,
    sync::Arc,
    task::{Context, Poll},
    time::Duration,
};

use http::Uri;
use hyper_util::{
    client::legacy::{
        Client,
        connect::{Connected, Connection},
    },
    rt::{TokioIo, TokioTimer},
};
use kube::client::{Body, middleware::BaseUriLayer};
use rustls::ClientConfig;
use tokio::{runtime::Handle, time::timeout};
use tokio_rustls::client::TlsStream;
use tokio_util::{
    sync::{CancellationToken, WaitForCancellationFutureOwned},
    task::AbortOnDropHandle,
};
use tower::{Layer, Service};
use trireme_transport::{
    dial::{self, MASTER},
    tcp::TcpConnection,
};

use self::{failover::Observation, ping_monitor::PingMonitor, requests::FailoverLayer};
pub use self::{masters::Masters, requests::Heartbeat};

const PING_INTERVAL: Duration = Duration::from_secs(3);
const MAX_PING_INTERVAL: Duration = Duration::from_secs(5);
/// `hyper` cannot change its ping timeout later. This one is so long that [`PingMonitor`] ends a connection first.
const FIXED_PING_TIMEOUT: Duration = Duration::from_secs(30);

/// A client for `masters` (`host:port`), in order of preference. Its connections run on the caller's runtime, even if a task of
/// another one needs them first.
pub fn connect(masters: Vec<String>, tls: ClientConfig) -> anyhow::Result<kube::Client> {
    connect_to(Masters::new(masters), tls)
}

/// As [`connect`], for a list that the caller changes later.
pub fn connect_to(masters: Arc<Masters>, tls: ClientConfig) -> anyhow::Result<kube::Client> {
    connect_with_pings(masters, tls, PING_INTERVAL)
}

/// As [`connect_to`], for a node that renews its Lease at the interval `heartbeat`. It needs only one ping in between. More would
/// be most of the packets of an idle cluster.
pub fn connect_node(masters: Arc<Masters>, tls: ClientConfig, heartbeat: Duration) -> anyhow::Result<kube::Client> {
    connect_with_pings(masters, tls, (heartbeat / 2).clamp(PING_INTERVAL, MAX_PING_INTERVAL))
}

fn connect_with_pings(masters: Arc<Masters>, tls: ClientConfig, ping_interval: Duration) -> anyhow::Result<kube::Client> {
    anyhow::ensure!(!masters.candidates().is_empty(), "the list of masters is empty");
    let connector = FailoverConnector {
        runtime: Handle::current(),
        masters: Arc::clone(&masters),
        tls: dial::speaking("h2", tls),
        ping_interval,
    };
    let http = Client::builder(SpawnOn(Handle::current()))
        .http2_only(true)
        .timer(TokioTimer::new())
        .http2_keep_alive_interval(ping_interval)
        .http2_keep_alive_timeout(FIXED_PING_TIMEOUT)
        .http2_keep_alive_while_idle(true)
        .build::<_, Body>(connector);
    let base: Uri = format!("https://{MASTER}/").parse()?;
    Ok(kube::Client::new(BaseUriLayer::new(base).layer(FailoverLayer(masters).layer(http)), "default"))
}

#[derive(Clone)]
struct SpawnOn(Handle);

impl<F: Future<Output = ()> + Send + 'static> hyper::rt::Executor<F> for SpawnOn {
    fn execute(&self, task: F) {
        self.0.spawn(task);
    }
}

#[derive(Clone)]
struct FailoverConnector {
    runtime: Handle,
    masters: Arc<Masters>,
    tls: Arc<ClientConfig>,
    ping_interval: Duration,
}

impl FailoverConnector {
    async fn connect(self) -> io::Result<MasterStream> {
        self.masters.observe(Observation::Connecting);
        let limit = self.masters.timeouts().handshake;
        let mut failures = Vec::new();
        let mut has_expired = false;
        let mut is_one_busy = false;
        for master in self.masters.candidates() {
            // Wait for a master that is only slow, rather than return to the one that has just failed. A master without a quorum
            // finishes its handshakes quickly, so it would get all clients of the busy masters.
            if is_one_busy && self.masters.was_left_recently(&master) {
                failures.push(format!("{master}: it failed a moment ago"));
                continue;
            }
            let mut has_accepted = false;
            let dialing = async {
                let connection = TcpConnection::connect(&master).await?;
                has_accepted = true;
                dial::secure(connection, MASTER, &self.tls).await
            };
            match timeout(limit, dialing).await {
                Ok(Ok(stream)) => {
                    let abandoned = self.masters.on_connected(&master);
                    let pings = PingMonitor::new(self.masters.clone(), master, self.ping_interval);
                    return Ok(MasterStream::new(stream, abandoned, pings));
                }
                Ok(Err(error)) => failures.push(format!("{master}: {error}")),
                Err(_elapsed) => {
                    has_expired = true;
                    is_one_busy |= has_accepted;
                    failures.push(format!("{master}: no response within {limit:?}"));
                }
            }
        }
        // The timeouts grow only if every master has failed, so that one dead master does not make all connections slower.
        if has_expired {
            self.masters.observe(Observation::HandshakesTimedOut);
        }
        Err(io::Error::new(io::ErrorKind::NotConnected, format!("no master responds ({})", failures.join("; "))))
    }
}

impl Service<Uri> for FailoverConnector {
    type Response = MasterStream;
    type Error = io::Error;
    type Future = Pin<Box<dyn Future<Output = io::Result<MasterStream>> + Send>>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, _: Uri) -> Self::Future {
        let connecting = AbortOnDropHandle::new(self.runtime.spawn(self.clone().connect()));
        Box::pin(async { connecting.await? })
    }
}

/// An HTTP/2 connection to one master. Reads fail once the client has abandoned that master, or it has been silent for too long.
struct MasterStream {
    stream: TokioIo<TlsStream<TcpConnection>>,
    abandoned: CancellationToken,
    /// Wakes the reader when `abandoned` is cancelled.
    on_abandoned: Pin<Box<WaitForCancellationFutureOwned>>,
    pings: PingMonitor,
}

impl MasterStream {
    fn new(stream: TlsStream<TcpConnection>, abandoned: CancellationToken, pings: PingMonitor) -> Self {
        Self { stream: TokioIo::new(stream), on_abandoned: Box::pin(abandoned.clone().cancelled_owned()), abandoned, pings }
    }
}

impl Connection for MasterStream {
    fn connected(&self) -> Connected {
        Connected::new().negotiated_h2()
    }
}

impl hyper::rt::Read for MasterStream {
    fn poll_read(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buffer: hyper::rt::ReadBufCursor<'_>) -> Poll<io::Result<()>> {
        if self.abandoned.is_cancelled() || self.on_abandoned.as_mut().poll(cx).is_ready() {
            return Poll::Ready(Err(io::Error::new(io::ErrorKind::ConnectionAborted, "requests to this master fail")));
        }
        let read = Pin::new(&mut self.stream).poll_read(cx, buffer);
        if read.is_ready() {
            self.pings.on_read();
            return read;
        }
        self.pings
            .poll_timed_out(cx)
            .map(|()| Err(io::Error::new(io::ErrorKind::TimedOut, "the master does not respond to pings")))
    }
}

impl hyper::rt::Write for MasterStream {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buffer: &[u8]) -> Poll<io::Result<usize>> {
        self.pings.on_write(cx);
        Pin::new(&mut self.stream).poll_write(cx, buffer)
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(cx)
    }
}

#[cfg(test)]
mod tests {
    use std::{
        convert::Infallible,
        sync::atomic::{AtomicUsize, Ordering},
    };

    use http::{Request, Response, StatusCode};
    use http_body_util::Full;
    use hyper_util::{rt::TokioExecutor, server::conn::auto::Builder};
    use k8s_openapi::api::core::v1::ConfigMap;
    use kube::{Api, api::PostParams};
    use rustls_pki_types::PrivateKeyDer;

    use super::{failover::NORMAL_TIMEOUTS, *};

    /// A master that responds to every request with `status`. Returns its address and its number of requests.
    async fn master(tls: Arc<rustls::ServerConfig>, status: StatusCode) -> (String, Arc<AtomicUsize>) {
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap().to_string();
        let requests = Arc::new(AtomicUsize::new(0));
        let counter = Arc::clone(&requests);
        tokio::spawn(async move {
            while let Ok((stream, _)) = listener.accept().await {
                let Ok(stream) = tokio_rustls::TlsAcceptor::from(Arc::clone(&tls)).accept(stream).await else { continue };
                let counter = Arc::clone(&counter);
                let service = hyper::service::service_fn(move |_: Request<hyper::body::Incoming>| {
                    counter.fetch_add(1, Ordering::SeqCst);
                    let body = Full::<bytes::Bytes>::from("{\"metadata\":{\"name\":\"made\"}}");
                    async move { Ok::<_, Infallible>(Response::builder().status(status).body(body).unwrap()) }
                });
                tokio::spawn(
                    async move { Builder::new(TokioExecutor::new()).serve_connection(TokioIo::new(stream), service).await },
                );
            }
        });
        (address, requests)
    }

    fn tls() -> (Arc<rustls::ServerConfig>, ClientConfig) {
        trireme_transport::tls::install_provider();
        let key = rcgen::generate_simple_self_signed([MASTER.to_owned()]).unwrap();
        let private = PrivateKeyDer::try_from(key.signing_key.serialize_der()).unwrap();
        let mut server = rustls::ServerConfig::builder()
            .with_no_client_auth()
            .with_single_cert(vec![key.cert.der().clone()], private)
            .unwrap();
        server.alpn_protocols = vec![b"h2".to_vec()];
        let server = Arc::new(server);
        let mut roots = rustls::RootCertStore::empty();
        roots.add(key.cert.der().clone()).unwrap();
        (server, ClientConfig::builder().with_root_certificates(roots).with_no_client_auth())
    }

    /// A master that starts each handshake after `delay`, and then never answers.
    async fn silent_master(tls: Arc<rustls::ServerConfig>, delay: Duration) -> String {
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap().to_string();
        tokio::spawn(async move {
            while let Ok((stream, _)) = listener.accept().await {
                let acceptor = tokio_rustls::TlsAcceptor::from(Arc::clone(&tls));
                tokio::spawn(async move {
                    tokio::time::sleep(delay).await;
                    let _open = acceptor.accept(stream).await;
                    std::future::pending::<()>().await;
                });
            }
        });
        address
    }

    #[tokio::test]
    async fn a_slow_master_gets_more_time_at_each_attempt() {
        let (server, tls) = tls();
        let delay = NORMAL_TIMEOUTS.handshake + Duration::from_millis(200);
        let client = connect(vec![silent_master(server, delay).await], tls).unwrap();
        for expected in [NORMAL_TIMEOUTS.handshake, delay + PING_INTERVAL + 2 * NORMAL_TIMEOUTS.ping] {
            let started = tokio::time::Instant::now();
            let error = client.apiserver_version().await.unwrap_err();
            assert!(matches!(error, kube::Error::Service(_)), "{error}");
            assert!((expected..expected + NORMAL_TIMEOUTS.ping).contains(&started.elapsed()), "{:?}", started.elapsed());
        }
    }

    #[tokio::test]
    async fn a_client_waits_for_a_busy_master_and_does_not_return_to_one_that_failed() {
        let (server, tls) = tls();
        let (failing, failed_requests) = master(Arc::clone(&server), StatusCode::SERVICE_UNAVAILABLE).await;
        let client = connect(vec![failing, silent_master(server, Duration::from_secs(60)).await], tls).unwrap();
        for _ in 0..3 {
            let error = client.apiserver_version().await.unwrap_err();
            assert!(matches!(error, kube::Error::Api(_)), "{error}");
        }
        let error = client.apiserver_version().await.unwrap_err();
        assert!(matches!(error, kube::Error::Service(_)), "{error}");
        assert_eq!(failed_requests.load(Ordering::SeqCst), 3);
    }

    #[tokio::test]
    async fn a_connection_does_not_depend_on_the_runtime_that_used_it_first() {
        let (server, tls) = tls();
        let maps: Api<ConfigMap> =
            Api::namespaced(connect(vec![master(server, StatusCode::OK).await.0], tls).unwrap(), "default");
        let other = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
        let other_maps = maps.clone();
        let use_once = move || other.block_on(other_maps.get("made")).map(|_| other);
        let stalled = trireme_system::spawn_blocking(use_once).await.unwrap().unwrap();
        let response = maps.get("made").await;
        stalled.shutdown_background();
        response.unwrap();
    }

    #[tokio::test]
    async fn requests_move_away_from_a_master_that_returns_errors() {
        let (server, tls) = tls();
        let (failing, failed_requests) = master(Arc::clone(&server), StatusCode::SERVICE_UNAVAILABLE).await;
        let (healthy, good_requests) = master(server, StatusCode::CREATED).await;
        let maps: Api<ConfigMap> = Api::namespaced(connect(vec![failing, healthy], tls).unwrap(), "default");
        let mut failures = 0;
        while maps.create(&PostParams::default(), &ConfigMap::default()).await.is_err() {
            failures += 1;
            assert!(failures < 10, "the client stays with the failing master");
        }
        assert_eq!((failures, failed_requests.load(Ordering::SeqCst), good_requests.load(Ordering::SeqCst)), (3, 3, 1));
    }
}
