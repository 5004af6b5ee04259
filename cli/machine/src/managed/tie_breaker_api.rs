//! The server of a tie-breaker for its machine's API. It has no route to the cluster's objects.

use std::{net::SocketAddr, path::Path, sync::Arc};

use anyhow::Result;
use axum::{Extension, Router, extract::State, routing::get};
use http::StatusCode;
use hyper::server::conn::http1;
use hyper_util::{
    rt::{TokioIo, TokioTimer},
    service::TowerToHyperService,
};
use rustls::ServerConfig;
use tokio_util::sync::CancellationToken;
use tracing::debug;
use trireme_admin::installed::PKI;
use trireme_consensus::Consensus;
use trireme_storage::store::Store;
use trireme_transport::{
    certificates::TlsPaths,
    identity::Identity,
    serve::{accept, handshake},
    tcp::{Listener, TcpConnection},
    tls::{ClientCertificates, LiveCertificate, reload_changed},
};

use crate::{
    https::{HandlerResult, Refusal, respond},
    readiness::READY,
};

/// Serves `routes` until `shutdown`.
pub async fn serve(listener: Listener, routes: Router, consensus: Arc<Consensus>, shutdown: &CancellationToken) -> Result<()> {
    let paths = TlsPaths::in_dir(Path::new(PKI), "peer");
    let certificate = LiveCertificate::load(&paths)?;
    let mut tls = certificate.server(ClientCertificates::Optional)?;
    tls.alpn_protocols = vec![b"http/1.1".to_vec()];
    let tls = Arc::new(tls);
    let routes = routes.merge(Router::new().route(READY, get(check_ready)).with_state(consensus));
    let accepting = accept(listener, shutdown, |stream, peer| serve_connection(stream, peer, tls.clone(), routes.clone()));
    let (connections, ()) = tokio::join!(accepting, reload_changed(vec![certificate.watched(&paths)], shutdown.clone()));
    drop(connections);
    Ok(())
}

/// One request for each connection, so that no client outlasts its certificate.
async fn serve_connection(stream: TcpConnection, peer: SocketAddr, tls: Arc<ServerConfig>, routes: Router) {
    let Some(stream) = handshake(stream, peer, tls).await else { return };
    let service = TowerToHyperService::new(routes.layer(Extension(Identity::of_client(stream.get_ref().1))));
    let serving =
        http1::Builder::new().timer(TokioTimer::new()).keep_alive(false).serve_connection(TokioIo::new(stream), service);
    if let Err(error) = serving.await {
        debug!(%peer, %error, "connection failed");
    }
}

async fn check_ready(State(consensus): State<Arc<Consensus>>) -> HandlerResult {
    let own = consensus.member_id();
    if !consensus.status().members.iter().any(|member| member.member_id == own && member.voter) {
        return Err(Refusal::new(StatusCode::SERVICE_UNAVAILABLE, "it has not caught up yet"));
    }
    consensus.read_barrier().await?;
    respond(&())
}
