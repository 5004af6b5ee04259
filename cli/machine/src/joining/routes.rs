//! The routes of a master's API for machines, and the handlers of those that only administrators may use.

use std::sync::Arc;

use axum::{
    Router,
    body::Body,
    extract::{self, State},
    middleware::from_fn,
    routing::{delete, get, post},
};
use tracing::info;
use trireme_primitives::clock::{Clock, SystemClock};

use super::{
    admission, call_back,
    messages::{
        CALL_BACK, ENTER, GREETING, Greeting, LEAVE, ListedMachine, MACHINES, MEMBERSHIP, PREFLIGHT, REGISTER, RENEW,
        SIGNED_TOKENS, TOKENS, TUNNEL,
    },
    pending,
    records::{self, Record},
    server::{JoinServer, Requester, Shared},
    token_records::{self, TokenRecord},
    tunnel,
};
use crate::{
    binary,
    certificates::files,
    control::messages::Pending,
    https::{HandlerResult, only_administrators, read_request, respond},
};

impl JoinServer {
    pub fn routes(self) -> Router {
        Router::new()
            .route(MACHINES, get(list))
            .route(&format!("{MACHINES}/{{name}}"), delete(forget))
            .route(&format!("{MACHINES}/{{name}}/pending"), post(add_pending))
            .route(&format!("{MACHINES}/{{name}}/tunnel"), get(tunnel::connect_administrator))
            .route(TOKENS, get(list_tokens).post(add_token))
            .route(&format!("{TOKENS}/{{digest}}"), delete(revoke_token))
            .route_layer(from_fn(only_administrators))
            .route(GREETING, get(greet))
            .route(PREFLIGHT, post(call_back::preflight))
            .route(CALL_BACK, post(call_back::call_back))
            .route(ENTER, post(admission::enter))
            .route(REGISTER, post(admission::register))
            .route(MEMBERSHIP, post(admission::change_membership))
            .route(LEAVE, post(admission::leave))
            .route(RENEW, post(admission::renew))
            .route(TUNNEL, get(tunnel::accept))
            .with_state(Arc::new(self))
    }
}

async fn greet(State(server): Shared) -> HandlerResult {
    respond(&Greeting {
        ca_bundle: files().read("ca")?.certificate,
        cluster_id: server.cluster_id.clone(),
        masters: server.consensus.status().members.len(),
        now: SystemClock.now(),
        version: Some(binary::VERSION.to_owned()),
    })
}

async fn list(State(server): Shared) -> HandlerResult {
    let store = server.consensus.as_ref();
    let records = records::all(store).await?;
    let mut pending = pending::all(store).await?;
    let mut listed = Vec::new();
    for Record { machine, .. } in records {
        let tunnel_at = server.tunnels.has_node(&machine.name).then_some(server.own.address);
        listed.push(ListedMachine { tunnel_at, pending: pending.remove(&machine.name), machine });
    }
    respond(&listed)
}

async fn forget(State(server): Shared, extract::Path(name): extract::Path<String>) -> HandlerResult {
    server.remove_machine(&name, Requester::Administrator).await?;
    respond(&())
}

async fn add_pending(State(server): Shared, extract::Path(name): extract::Path<String>, body: Body) -> HandlerResult {
    let missed: Pending = read_request(body).await?;
    pending::add(server.consensus.as_ref(), &name, &missed).await?;
    respond(&())
}

async fn list_tokens(State(server): Shared) -> HandlerResult {
    respond(&token_records::valid(server.consensus.as_ref(), &files().read("ca")?, SystemClock.now()).await?)
}

async fn add_token(State(server): Shared, body: Body) -> HandlerResult {
    let record: TokenRecord = read_request(body).await?;
    token_records::add(server.consensus.as_ref(), &record).await?;
    info!(id = record.id(), role = ?record.role, "issued a join token");
    respond(&())
}

async fn revoke_token(State(server): Shared, extract::Path(digest): extract::Path<String>) -> HandlerResult {
    let store = server.consensus.as_ref();
    if digest == SIGNED_TOKENS {
        token_records::revoke_signed(store).await?;
    } else {
        token_records::revoke(store, &digest).await?;
    }
    info!(digest, "revoked a join token");
    respond(&())
}
