//! Both ends of the tunnels of a node behind NAT. [`trireme_transport::node_tunnel`] describes the protocol.

use std::{collections::BTreeMap, net::SocketAddr, sync::Arc, time::Duration};

use anyhow::{Context, Result};
use axum::{
    Extension,
    body::Body,
    extract::{self, Request, State},
};
use http::StatusCode;
use k8s_openapi::api::discovery::v1::EndpointSlice;
use rustls::ClientConfig;
use tokio::time::sleep;
use tokio_util::{either::Either, task::AbortOnDropHandle};
use tracing::{debug, warn};
use trireme_admin::installed::NODE_PORT;
use trireme_controlloop::Informer;
use trireme_transport::{
    dial::{self, MASTER},
    identity::{Identity, NODES},
    node_tunnel::{self, IDLE_CONNECTIONS, PROTOCOL, Tunnel},
    splice::splice,
    streams::upgrade::{asks_for, switching_protocols, upgraded},
    tcp::TcpConnection,
};

use super::{
    messages::TUNNEL,
    records,
    server::{Shared, unknown_machine},
};
use crate::{
    https::{HandlerResult, Refusal, Server},
    known_masters,
};

const RETRY_PAUSE: Duration = Duration::from_secs(1);

/// Answers the upgrade, and then passes the connection to `serve`.
fn upgrade<Serving: Future<Output = ()> + Send>(
    request: Request,
    serve: impl FnOnce(Tunnel) -> Serving + Send + 'static,
) -> HandlerResult {
    if !asks_for(request.headers(), PROTOCOL) {
        return Err(Refusal::new(StatusCode::BAD_REQUEST, format!("expected an upgrade to {PROTOCOL}")));
    }
    tokio::spawn(async move {
        match upgraded(hyper::upgrade::on(request)).await {
            Ok(stream) => serve(stream).await,
            Err(error) => debug!(%error, "failed to open a tunnel"),
        }
    });
    Ok(switching_protocols(PROTOCOL).map(|()| Body::empty()))
}

/// Takes an idle connection of the node that owns the certificate.
pub(super) async fn accept(
    State(server): Shared,
    Extension(caller): Extension<Option<Identity>>,
    request: Request,
) -> HandlerResult {
    let node = caller
        .filter(|caller| caller.is_in(NODES))
        .and_then(|caller| caller.user.strip_prefix("system:node:").map(str::to_owned));
    let node =
        node.ok_or_else(|| Refusal::new(StatusCode::UNAUTHORIZED, "only a node may open a tunnel, with its own certificate"))?;
    upgrade(request, move |stream| async move { server.tunnels.offer(&node, stream) })
}

/// Connects an administrator to the API of a node, through its tunnel if it still has one.
pub(super) async fn connect_administrator(
    State(server): Shared,
    extract::Path(name): extract::Path<String>,
    request: Request,
) -> HandlerResult {
    let node = match server.tunnels.open(&name).await {
        Some(tunnel) => Either::Left(tunnel),
        None => {
            let address = records::find(server.consensus.as_ref(), &name).await?.ok_or_else(unknown_machine)?.machine.address;
            let connected = TcpConnection::connect((address, NODE_PORT)).await;
            Either::Right(connected.with_context(|| format!("{name} has no tunnel, and cannot be reached at {address}"))?)
        }
    };
    upgrade(request, move |administrator| async move { drop(splice(administrator, node).await) })
}

/// The node's side: keeps idle connections to every master that serves. Runs until it is dropped.
pub async fn keep_open(slices: Arc<Informer<EndpointSlice>>, tls: ClientConfig, own_api: SocketAddr) {
    let tls = dial::speaking("http/1.1", tls);
    let mut workers: BTreeMap<String, Vec<AbortOnDropHandle<()>>> = BTreeMap::new();
    known_masters::follow(slices, |serving| {
        workers.retain(|master, _| serving.contains(master));
        for master in serving {
            let Ok(address) = master.parse() else { continue };
            let start =
                |_| AbortOnDropHandle::new(tokio::spawn(keep_one_open(Server::new(address, MASTER, tls.clone()), own_api)));
            workers.entry(master.clone()).or_insert_with(|| (0..IDLE_CONNECTIONS).map(start).collect());
        }
    })
    .await;
}

async fn keep_one_open(master: Server, own_api: SocketAddr) {
    let mut has_warned = false;
    loop {
        match serve_once(&master, own_api).await {
            Ok(()) => has_warned = false,
            Err(error) => {
                if !has_warned {
                    warn!(master = %master.address, "the tunnel to a master is closed; retrying: {error:#}");
                }
                has_warned = true;
                sleep(RETRY_PAUSE).await;
            }
        }
    }
}

/// Returns when the master has started to use a new connection.
async fn serve_once(master: &Server, own_api: SocketAddr) -> Result<()> {
    let mut tunnel = master.open_tunnel(TUNNEL).await?;
    node_tunnel::wait_for_use(&mut tunnel).await?;
    let own = TcpConnection::connect(own_api).await?;
    tokio::spawn(splice(tunnel, own));
    Ok(())
}
