//! Connections: mutual TLS, HTTP/2, and the dispatch of each call to its service.

use std::{convert::Infallible, net::SocketAddr, sync::Arc, task, time::Duration};

use futures::future::BoxFuture;
use http::{Request, Response};
use hyper::body::Incoming;
use hyper_util::{
    rt::{TokioExecutor, TokioIo, TokioTimer},
    server::conn::auto,
    service::TowerToHyperService,
};
use tokio_util::sync::CancellationToken;
use tonic::{Status, body::Body};
use tower::{BoxError, Service};
use trireme_transport::{
    identity::Identity,
    joined_writes::JoinedWrites,
    serve::{accept, handshake},
    tcp::{Listener, TcpConnection},
};

use crate::{
    caller::Caller,
    check::MAX_REQUEST_BYTES,
    error::{EtcdError, refuse},
    http_endpoints::HttpEndpoint,
    paged_range::AcceptsReplacementBody,
    proto::{
        etcdserverpb::{
            auth_server::AuthServer, cluster_server::ClusterServer, kv_server::KvServer, lease_server::LeaseServer,
            maintenance_server::MaintenanceServer, watch_server::WatchServer,
        },
        v3electionpb::election_server::ElectionServer,
        v3lockpb::lock_server::LockServer,
    },
    server::EtcdServer,
    transport_error::ResponseFuture,
};

/// How long running requests may take to finish when a connection closes.
const DRAIN_TIMEOUT: Duration = Duration::from_secs(5);
/// High, because all requests of one client share one connection.
const MAX_CONCURRENT_STREAMS: u32 = 65_536;
/// Both the interval of HTTP/2 pings and the time that a client has to respond.
const KEEP_ALIVE: Duration = Duration::from_secs(30);
/// The longest sleep before the expiry of a client's certificate is compared with the clock again. The clock may be changed
/// meanwhile.
const EXPIRY_CHECK_PERIOD: Duration = Duration::from_secs(3600);
/// Longer messages are not decoded, as in etcd. Requests that write have the lower limit [`MAX_REQUEST_BYTES`].
const MAX_MESSAGE_BYTES: usize = MAX_REQUEST_BYTES + (512 << 10);

#[derive(Debug, thiserror::Error)]
pub enum ServeError {
    #[error("failed to read the address of the listener: {0}")]
    Listener(#[from] std::io::Error),
}

impl EtcdServer {
    /// Serves the API on a listener until `shutdown` is cancelled. Running requests then have a few seconds to finish. `tls` must
    /// require and verify client certificates.
    ///
    /// # Errors
    /// If the listener has no address.
    pub fn serve(
        self,
        listener: impl Into<Listener>,
        tls: Arc<rustls::ServerConfig>,
        shutdown: CancellationToken,
    ) -> BoxFuture<'static, Result<(), ServeError>> {
        Box::pin(self.accept_connections(listener.into(), tls, shutdown))
    }

    async fn accept_connections(
        self,
        listener: Listener,
        tls: Arc<rustls::ServerConfig>,
        shutdown: CancellationToken,
    ) -> Result<(), ServeError> {
        let address = listener.local_addr()?;
        tracing::info!(%address, "serving the etcd API");
        let connections = accept(listener, &shutdown, |stream, peer| {
            self.clone().serve_connection(stream, peer, tls.clone(), shutdown.clone())
        });
        let connections = connections.await;
        self.inner.shutdown.cancel();
        connections.drain(DRAIN_TIMEOUT).await;
        Ok(())
    }

    async fn serve_connection(
        self,
        stream: TcpConnection,
        peer: SocketAddr,
        tls: Arc<rustls::ServerConfig>,
        shutdown: CancellationToken,
    ) {
        let Some(stream) = handshake(stream, peer, tls).await else { return };
        let client = Identity::of_client(stream.get_ref().1);
        let Some((caller, client)) = client.and_then(|client| Some((Caller::from_identity(&client)?, client))) else {
            tracing::warn!(%peer, "refused a client whose certificate names no key prefix; create one with `trireme pki etcd-client`");
            return;
        };
        let expires_ms = u64::try_from(client.expires_at.as_millisecond()).unwrap_or(0);
        let mut builder = auto::Builder::new(TokioExecutor::new());
        builder
            .http2()
            .timer(TokioTimer::new())
            .max_concurrent_streams(MAX_CONCURRENT_STREAMS)
            .initial_connection_window_size(8 << 20)
            .initial_stream_window_size(2 << 20)
            .keep_alive_interval(Some(KEEP_ALIVE))
            .keep_alive_timeout(KEEP_ALIVE);
        let services = TowerToHyperService::new(Services { server: self.clone(), caller, expires_ms });
        let serve = |stream| async move {
            let connection = builder.serve_connection(TokioIo::new(stream), services);
            tokio::pin!(connection);
            // When its certificate expires, the client must connect again with a new one. This ends its watches too.
            let must_close = shutdown.run_until_cancelled(self.wait_until_after(expires_ms));
            tokio::select! {
                ended = connection.as_mut() => ended,
                _ = must_close => {
                    connection.as_mut().graceful_shutdown();
                    tokio::time::timeout(DRAIN_TIMEOUT, connection).await.unwrap_or(Ok(()))
                }
            }
        };
        let served = JoinedWrites::drive(stream, serve).await;
        if let Err(error) = served.unwrap_or_else(|error| Err(BoxError::from(error))) {
            tracing::debug!(%peer, %error, "connection failed");
        }
    }

    /// Waits until the clock is past `expires_ms`.
    async fn wait_until_after(&self, expires_ms: u64) {
        while let Some(left_ms) = expires_ms.checked_sub(self.inner.leases.now_ms()) {
            tokio::time::sleep(Duration::from_millis(left_ms + 1).min(EXPIRY_CHECK_PERIOD)).await;
        }
    }
}

/// All services, for the client of one connection.
#[derive(Clone)]
struct Services {
    server: EtcdServer,
    caller: Caller,
    /// When the client's certificate expires.
    expires_ms: u64,
}

impl Service<Request<Incoming>> for Services {
    type Response = Response<Body>;
    type Error = Infallible;
    type Future = ResponseFuture;

    fn poll_ready(&mut self, _context: &mut task::Context<'_>) -> task::Poll<Result<(), Infallible>> {
        task::Poll::Ready(Ok(()))
    }

    fn call(&mut self, mut request: Request<Incoming>) -> Self::Future {
        request.extensions_mut().insert(self.caller.clone());
        request.extensions_mut().insert(AcceptsReplacementBody);
        let server = self.server.clone();
        let uri = request.uri().clone();
        if self.expires_ms < server.inner.leases.now_ms() {
            let refused = refuse(EtcdError::CertificateExpired).into_http();
            return ResponseFuture::new(Box::pin(std::future::ready(Ok(refused))), uri);
        }
        if let Some(endpoint) = HttpEndpoint::from_path(uri.path()) {
            let caller = self.caller.clone();
            return ResponseFuture::new(
                Box::pin(async move { Ok(server.serve_endpoint(endpoint, request.method(), &caller).await) }),
                uri,
            );
        }
        let service = uri.path().trim_start_matches('/').split('/').next().unwrap_or_default();
        let response: BoxFuture<'static, Result<Self::Response, Infallible>> = match service {
            "etcdserverpb.KV" => KvServer::new(server).max_decoding_message_size(MAX_MESSAGE_BYTES).call(request),
            "etcdserverpb.Watch" => WatchServer::new(server).call(request),
            "etcdserverpb.Lease" => LeaseServer::new(server).call(request),
            "etcdserverpb.Cluster" => ClusterServer::new(server).call(request),
            "etcdserverpb.Maintenance" => MaintenanceServer::new(server).call(request),
            "etcdserverpb.Auth" => AuthServer::new(server).call(request),
            "v3lockpb.Lock" => LockServer::new(server).call(request),
            "v3electionpb.Election" => ElectionServer::new(server).call(request),
            unknown => {
                let status = Status::unimplemented(format!("unknown service {unknown}"));
                Box::pin(std::future::ready(Ok(status.into_http())))
            }
        };
        ResponseFuture::new(response, uri)
    }
}
