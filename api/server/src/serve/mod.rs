//! The listener: TLS with optional client certificates, HTTP/1.1 and HTTP/2.

use std::{
    collections::BTreeMap,
    net::SocketAddr,
    sync::{Arc, atomic::Ordering},
    time::Duration,
};

use futures::future::BoxFuture;
use http_body_util::BodyExt;
use hyper::body::Incoming;
use hyper_util::{
    rt::{TokioExecutor, TokioIo, TokioTimer},
    server::conn::auto,
    service::TowerToHyperService,
};
use jiff::Timestamp;
use rand::RngExt;
use tokio::{
    io::{AsyncRead, AsyncWrite},
    runtime::Handle,
};
use tokio_rustls::server::TlsStream;
use tokio_util::{sync::CancellationToken, task::AbortOnDropHandle};
use trireme_transport::{
    identity::Identity,
    joined_writes::JoinedWrites,
    serve::{accept, handshake},
    tcp::{Listener, TcpConnection},
};

use crate::{
    ApiServer,
    access::authentication::certificate,
    caller::context::{CertificateEnd, ClientAddress, ConnectionUser, RefusedCertificate, RequestContext},
    http::{body::BodyError, router::console::ConsoleRoute},
};

/// The paths that the binary adds start like this.
const ADDED_PATHS: &str = "/trireme/";
/// How long running requests may take to finish when the server stops.
const DRAIN_TIMEOUT: Duration = Duration::from_secs(5);
/// How long a server that stops waits for the request of a new connection. Its client could not know whether it was carried out.
const FIRST_REQUEST_TIMEOUT: Duration = Duration::from_millis(500);
/// All watches of a client share one connection.
const MAX_STREAMS: u32 = 1000;
/// A client is told to reconnect this long before its certificate expires, so that no request on its way gets 401.
const EXPIRY_MARGIN: Duration = Duration::from_secs(5);
const KEEP_ALIVE: Duration = Duration::from_secs(30);
/// The limit for the headers of a request (`DefaultMaxHeaderBytes` in Go's `net/http`). The path with its query has a lower one:
/// the crate `http` holds at most 65,534 bytes, and hyper rejects a longer one with 414.
const MAX_HEADER_BYTES: u32 = 1 << 20;

#[derive(Debug, thiserror::Error)]
pub enum ServeError {
    #[error("failed to get the address of the listener: {0}")]
    Listener(#[from] std::io::Error),
}

/// The other end of a connection.
struct Client {
    peer: SocketAddr,
    /// `None` if its certificate is not accepted.
    context: Option<RequestContext>,
    /// The end of its certificate.
    expires_at: Option<Timestamp>,
}

impl ApiServer {
    /// Serves the API on a listener until `shutdown` is cancelled. Running requests then have a few seconds to finish.
    ///
    /// The connections of nodes are served on `node_threads`, so that no other client waits behind thousands of them.
    ///
    /// # Errors
    /// When the listener has no address.
    pub fn serve(
        self: Arc<Self>,
        listener: Listener,
        tls: Arc<rustls::ServerConfig>,
        node_threads: Handle,
        shutdown: CancellationToken,
    ) -> BoxFuture<'static, Result<(), ServeError>> {
        Box::pin(self.accept_connections(listener, tls, node_threads, shutdown))
    }

    /// Refuses the certificates that these nodes got until the given times, and closes the connections that use one.
    pub fn set_revoked_nodes(&self, nodes: BTreeMap<String, Timestamp>) {
        self.revoked_nodes.set(nodes);
    }

    async fn accept_connections(
        self: Arc<Self>,
        listener: Listener,
        tls: Arc<rustls::ServerConfig>,
        node_threads: Handle,
        shutdown: CancellationToken,
    ) -> Result<(), ServeError> {
        let address = listener.local_addr()?;
        tracing::info!(%address, "serving the API");
        let tls = with_protocols(tls);
        let connections = accept(listener, &shutdown, |stream, peer| {
            self.clone().connection(stream, peer, tls.clone(), node_threads.clone(), shutdown.clone())
        });
        let connections = connections.await;
        self.metrics.is_stopping.store(true, Ordering::Relaxed);
        self.shutdown.cancel();
        connections.drain(DRAIN_TIMEOUT).await;
        Ok(())
    }

    async fn connection(
        self: Arc<Self>,
        stream: TcpConnection,
        peer: SocketAddr,
        tls: Arc<rustls::ServerConfig>,
        node_threads: Handle,
        shutdown: CancellationToken,
    ) {
        let Some(mut stream) = handshake(stream, peer, tls).await else { return };
        let client = Identity::of_client(stream.get_ref().1);
        let expires_at = client.as_ref().map(|client| client.expires_at);
        let context = certificate::caller(stream.get_ref().1, client);
        let mut client = Client { peer, context, expires_at };
        let Some(node) = client.context.as_ref().and_then(RequestContext::node_name).map(str::to_owned) else {
            // Boxed, because this task also stays for each node.
            return Box::pin(self.serve_stream(stream, client, shutdown)).await;
        };
        let issued_at = certificate::issued_at(stream.get_ref().1).unwrap_or(Timestamp::MIN);
        let is_revoked = self.revoked_nodes.contains(&node, issued_at);
        if is_revoked {
            client.context = None;
        }
        let server = self.clone();
        let serving = node_threads.spawn(async move {
            match stream.get_mut().0.move_to_current_runtime() {
                Ok(()) => server.serve_stream(stream, client, shutdown).await,
                Err(error) => tracing::warn!(%peer, %error, "failed to move the connection of a node to its threads"),
            }
        });
        tokio::select! {
            ended = AbortOnDropHandle::new(serving) => {
                if let Err(failure) = ended
                    && let Ok(panic) = failure.try_into_panic()
                {
                    std::panic::resume_unwind(panic);
                }
            }
            () = self.revoked_nodes.wait_for_change(&node, issued_at, is_revoked) => {
                tracing::info!(node, "closed the connection of a node, because the revocation of its certificate has changed");
            }
        }
    }

    async fn serve_stream(self: Arc<Self>, stream: TlsStream<TcpConnection>, client: Client, shutdown: CancellationToken) {
        let peer = client.peer;
        let is_http2 = stream.get_ref().1.alpn_protocol() == Some(b"h2");
        // HTTP/1.1 can pass its stream to another task, in an upgrade.
        if !is_http2 {
            return self.serve_requests(stream, client, shutdown).await;
        }
        if let Err(error) = JoinedWrites::drive(stream, |stream| self.serve_requests(stream, client, shutdown)).await {
            tracing::debug!(%peer, %error, "connection failed");
        }
    }

    async fn serve_requests(
        self: Arc<Self>,
        stream: impl AsyncRead + AsyncWrite + Send + Unpin + 'static,
        Client { peer, context, expires_at }: Client,
        shutdown: CancellationToken,
    ) {
        let disconnect = self.disconnects.requested_of(context.as_ref());
        let service = tower::ServiceBuilder::new()
            .map_request(move |mut request: http::Request<Incoming>| {
                request.extensions_mut().insert(ClientAddress(peer));
                request.map(|body| body.map_err(BodyError::new).boxed_unsync())
            })
            .service_fn({
                let server = self.clone();
                move |mut request: http::Request<_>| {
                    let server = server.clone();
                    let context = context.clone();
                    async move {
                        let left = expires_at.map(|expires_at| expires_at.duration_since(server.objects.now()));
                        if let Some(left) = left {
                            server.metrics.observe_certificate(left);
                        }
                        let is_expired = left.is_some_and(|left| left.is_negative());
                        let context = match context {
                            Some(context) if !is_expired => context,
                            _ => {
                                request.extensions_mut().insert(RefusedCertificate);
                                RequestContext::anonymous()
                            }
                        };
                        if let Some(end) = expires_at
                            && ConsoleRoute::from_path(request.uri().path()).is_some()
                        {
                            request.extensions_mut().insert(CertificateEnd(end));
                        }
                        if request.uri().path().starts_with(ADDED_PATHS) {
                            request.extensions_mut().insert(ConnectionUser(context.user.clone()));
                        }
                        // Boxed, because hyper and tokio move the future several times.
                        Ok::<_, std::convert::Infallible>(Box::pin(server.handle(context, request)).await)
                    }
                }
            });
        let mut builder = auto::Builder::new(TokioExecutor::new());
        builder.http1().timer(TokioTimer::new()).header_read_timeout(Some(KEEP_ALIVE));
        builder.http1().max_headers(trireme_transport::http1::MAX_HEADERS).max_buf_size(MAX_HEADER_BYTES as usize);
        builder
            .http2()
            .timer(TokioTimer::new())
            .max_concurrent_streams(MAX_STREAMS)
            .max_header_list_size(MAX_HEADER_BYTES)
            .keep_alive_interval(Some(KEEP_ALIVE))
            .keep_alive_timeout(KEEP_ALIVE);
        let connection = builder.serve_connection_with_upgrades(TokioIo::new(stream), TowerToHyperService::new(service));
        tokio::pin!(connection);
        let age = self.settings.connection_age.mul_f64(1.0 + self.objects.random().random::<f64>());
        // Before its certificate expires, a client must reconnect with a new one.
        let left = expires_at.and_then(|expires_at| Duration::try_from(expires_at.duration_since(self.objects.now())).ok());
        let age = left.map_or(age, |left| age.min(usable_part(left)));
        let stopping = async {
            tokio::join!(shutdown.run_until_cancelled(disconnect), tokio::time::sleep(FIRST_REQUEST_TIMEOUT));
        };
        let ended = tokio::select! {
            ended = connection.as_mut() => ended,
            _ = tokio::time::timeout(age, stopping) => {
                // Running requests continue. New ones need another connection (GOAWAY in HTTP/2).
                connection.as_mut().graceful_shutdown();
                connection.await
            }
        };
        if let Err(error) = ended {
            tracing::debug!(%peer, %error, "connection failed");
        }
    }
}

/// A client that connects close to the end has no newer certificate, so it gains nothing from another connection.
fn usable_part(validity: Duration) -> Duration {
    if validity > 2 * EXPIRY_MARGIN { validity.saturating_sub(EXPIRY_MARGIN) } else { validity }
}

/// Adds HTTP/2 and HTTP/1.1 to a configuration without protocols.
fn with_protocols(tls: Arc<rustls::ServerConfig>) -> Arc<rustls::ServerConfig> {
    if !tls.alpn_protocols.is_empty() {
        return tls;
    }
    let mut tls = Arc::unwrap_or_clone(tls);
    tls.alpn_protocols = vec![b"h2".to_vec(), b"http/1.1".to_vec()];
    Arc::new(tls)
}
