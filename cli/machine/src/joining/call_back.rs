//! A master's side of the checks that it can reach a machine.

use std::{net::SocketAddr, sync::Arc, time::Duration};

use axum::{Extension, body::Body, extract::State};
use futures::future::join_all;
use tokio::{net::TcpStream, time::timeout};

use super::{
    admission::read_application,
    messages::{Preflight, Proof},
    records,
    server::{JoinServer, Shared},
};
use crate::{
    control::{client::MachineClient, messages::Outcome},
    https::{HandlerResult, read_request, respond},
    ranges::Ranges,
    settings::Chosen,
};

const CONNECT_TIMEOUT: Duration = Duration::from_secs(3);

/// Connects to each port of a machine that wants to join. The machine sees for itself which connections arrive, because behind
/// NAT its address may be another machine's from here.
pub(super) async fn preflight(State(server): Shared, Extension(caller): Extension<SocketAddr>, body: Body) -> HandlerResult {
    let machine = read_application(&server, body).await?.machine;
    let connections =
        machine.role.ports().iter().map(|port| timeout(CONNECT_TIMEOUT, TcpStream::connect((machine.address, *port))));
    join_all(connections).await;
    let of_cluster = Chosen::of_cluster()?;
    respond(&Preflight {
        own: server.own.clone(),
        masters: server.masters().await,
        seen_as: caller.ip().to_canonical(),
        ranges: Ranges::from_settings(&of_cluster.master)?,
        settings: of_cluster.for_role(machine.role),
        has_nodes: records::all(server.consensus.as_ref()).await?.iter().any(|record| record.machine.role.has_node()),
    })
}

/// Calls each service of a machine that has joined, as an upgrade would.
pub(super) async fn call_back(State(server): Shared, body: Body) -> HandlerResult {
    let proof: Proof = read_request(body).await?;
    let mut client = MachineClient::new(server.record_of(&proof).await?.machine, Arc::new(JoinServer::admin_tls()?));
    client.via = server.tunnels.has_node(&proof.name).then(|| server.own.api());
    let outcome: Outcome = client.statuses().await.map(drop).map_err(|error| format!("{error:#}"));
    respond(&outcome)
}
