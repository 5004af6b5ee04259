//! The agent's HTTPS API, with the paths of the kubelet's. [`authorization`] decides who may use it.

mod authorization;
mod command;
mod dial;
mod find;
mod host_listeners;
pub mod images;
mod journal;
mod log_query;
mod logs;
mod metrics;
mod node_logs;
mod open_streams;
mod pod_metrics;
mod port_forward;
mod query;
mod reviews;
mod stats;

use std::{net::SocketAddr, sync::Arc, time::Duration};

use axum::{
    Extension, Router,
    http::StatusCode,
    middleware::from_fn_with_state,
    routing::{any, get},
};
use hyper_util::{
    rt::{TokioExecutor, TokioIo, TokioTimer},
    server::conn::auto::Builder,
    service::TowerToHyperService,
};
use tokio::sync::Semaphore;
use tokio_util::sync::CancellationToken;
use trireme_transport::{
    identity::Identity,
    serve::{accept, handshake},
    tcp::{Listener, TcpConnection},
};

use self::{
    authorization::{Access, authorize},
    open_streams::OpenStreams,
};
use crate::{context::AgentContext, pod_metrics::Scraper, self_fencing::peers};

/// How long open connections may continue after the shutdown. Streams end at once, but their clients must be told.
const DRAIN_TIMEOUT: Duration = Duration::from_secs(1);
/// Everybody can connect without a certificate. Such clients must not use up the agent's file descriptors.
const CONNECTIONS_WITHOUT_CERTIFICATE_LIMIT: usize = 128;
/// Then such a connection takes no new requests, and after the same time again it ends. Silent ones would keep their permits
/// forever.
const CONNECTION_WITHOUT_CERTIFICATE_AGE: Duration = Duration::from_secs(60);

/// Serves until `shutdown`.
pub async fn serve(agent: Arc<AgentContext>, listener: Listener, tls: Arc<rustls::ServerConfig>, shutdown: CancellationToken) {
    let streams = OpenStreams::new(shutdown.clone());
    let routes = router(agent, streams.clone());
    let permits = Arc::new(Semaphore::new(CONNECTIONS_WITHOUT_CERTIFICATE_LIMIT));
    let connections = accept(listener, &shutdown, |stream, peer| {
        connection(stream, peer, tls.clone(), routes.clone(), permits.clone(), shutdown.clone())
    });
    let connections = connections.await;
    tokio::join!(connections.drain(DRAIN_TIMEOUT), streams.drain(DRAIN_TIMEOUT));
}

async fn connection(
    stream: TcpConnection,
    peer: SocketAddr,
    tls: Arc<rustls::ServerConfig>,
    routes: Router,
    permits: Arc<Semaphore>,
    shutdown: CancellationToken,
) {
    let Some(stream) = handshake(stream, peer, tls).await else { return };
    let certificate = Identity::of_client(stream.get_ref().1);
    let permit = if certificate.is_some() {
        None
    } else {
        let Ok(permit) = permits.try_acquire() else { return };
        Some(permit)
    };
    let routes = routes.layer(Extension(certificate));
    let mut builder = Builder::new(TokioExecutor::new());
    // Limits the time for the headers of a request.
    builder.http1().timer(TokioTimer::new()).max_headers(trireme_transport::http1::MAX_HEADERS);
    let serving = builder.serve_connection_with_upgrades(TokioIo::new(stream), TowerToHyperService::new(routes));
    tokio::pin!(serving);
    tokio::select! {
        _ = serving.as_mut() => {}
        () = tokio::time::sleep(CONNECTION_WITHOUT_CERTIFICATE_AGE), if permit.is_some() => {
            serving.as_mut().graceful_shutdown();
            let _ = tokio::time::timeout(CONNECTION_WITHOUT_CERTIFICATE_AGE, serving).await;
        }
        () = shutdown.cancelled() => {
            serving.as_mut().graceful_shutdown();
            // Requests are completed. Streams of logs end when the process exits.
            let _ = serving.await;
        }
    }
}

fn router(agent: Arc<AgentContext>, streams: OpenStreams) -> Router {
    Router::new()
        .route("/pods", get(metrics::pods))
        .route("/runningpods", get(metrics::running_pods))
        .route("/runningpods/", get(metrics::running_pods))
        .route("/logs", get(node_logs::root))
        .route("/logs/", get(node_logs::root))
        .route("/logs/{*path}", get(node_logs::entry))
        .route("/metrics", get(metrics::metrics))
        .route("/metrics/probes", get(metrics::probes))
        .route("/metrics/slis", get(metrics::health_checks))
        .route("/metrics/resource", get(stats::resource))
        .route("/metrics/cadvisor", get(stats::cadvisor))
        .route("/stats/summary", get(stats::summary))
        .route("/containerLogs/{namespace}/{pod}/{container}", get(logs::logs))
        // Over SPDY, clients ask with POST.
        .route("/exec/{namespace}/{pod}/{container}", any(command::exec))
        .route("/attach/{namespace}/{pod}/{container}", any(command::attach))
        .route("/portForward/{namespace}/{pod}", any(port_forward::port_forward))
        .route("/dial/{address}/{port}", get(dial::dial))
        .route("/podMetrics", get(pod_metrics::pod_metrics).layer(Extension(Arc::<Scraper>::default())))
        .route("/images", get(images::list).post(images::load).delete(images::remove))
        .route("/fencing/{node}", get(peers::respond))
        .route("/healthz", get(async || "ok"))
        // Without one of its own, the merged router would respond to unknown paths before the caller is checked.
        .fallback(StatusCode::NOT_FOUND)
        .layer(Extension(streams))
        .layer(from_fn_with_state(Arc::new(Access::new(&agent)), authorize))
        .with_state(agent.clone())
        .merge(agent.config.more_routes.clone())
}
