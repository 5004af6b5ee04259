//! Runs objects of one cluster, the host, in others, the members. The crate is a client of their APIs, and a member may be any
//! Kubernetes. Start at `state.rs`, which has what the loops share.
//!
//! | loop | does | decides with |
//! | --- | --- | --- |
//! | `host::placements` | turns the Placements into rules, and watches the objects that they select | `rules` |
//! | `host::planner` | plans the copies of each object, and writes their summed status into it | `copy`, `retention`, `shares`, `summary` |
//! | `host::reports` | writes the status of each Placement | |
//! | `member::contact` | probes one member, and runs a session while it responds | `health` |
//! | `member::copies` | makes the copies in one member equal to the plans | `writer` |
//! | `services` | imports the exported Services of all members into one | `services::plan` |
//!
//! - **Invariant**: an object in a member is changed or deleted only if it has the marks that `writer` gave it when it was
//!   created.
//! - **Invariant**: a copy is deleted only when a plan says so. What is unknown, unlisted or invalid has no plan.
//! - **Invariant**: no change of Placements or members deletes a copy that has data, or that takes data with it.
//! - **Invariant**: each member has its own connections, queues and workers, so it holds up no other.

#![forbid(unsafe_code)]

mod cache;
mod copy;
mod credentials;
mod health;
mod host;
pub mod joining;
mod key;
mod member;
mod objects;
mod retention;
mod rules;
mod service_objects;
mod services;
mod shares;
mod state;
mod summary;
mod writer;

use std::{sync::Arc, time::Duration};

use futures::future::BoxFuture;
use tokio::time::sleep;
use tokio_util::sync::CancellationToken;
use trireme_controlloop::{RecorderSink, crds};

use self::state::Federation;
pub use self::state::FederationConfig;

/// The name in logs, events and `--disable`, and the name of the service account.
pub const NAME: &str = "federation";

const RETRY_PAUSE: Duration = Duration::from_millis(500);

/// Runs the loops until `shutdown`.
pub fn run(config: FederationConfig, shutdown: CancellationToken) -> BoxFuture<'static, ()> {
    Box::pin(run_loops(config, shutdown))
}

async fn run_loops(config: FederationConfig, shutdown: CancellationToken) {
    let sink = RecorderSink::new(config.clock.clone());
    let recorder = sink.recorder(NAME);
    let events = sink.run(config.shared_client.clone(), shutdown.clone());
    let loops = async {
        // The controllers of workloads wait for this.
        host::placements::publish_first_selection(&config).await;
        crds::install(&config.client, objects::CRDS).await;
        let id = loop {
            match objects::cluster_id(&config.shared_client).await {
                Ok(id) => break id,
                Err(error) => tracing::debug!(%error, "failed to read the cluster's id; retrying"),
            }
            sleep(RETRY_PAUSE).await;
        };
        let federation = Arc::new(Federation::new(config, id, recorder, shutdown.clone()));
        tokio::join!(federation.placements.synced(), federation.clusters.synced());
        // No plan is made before all members are known.
        let members = member::follow(federation.clone());
        tokio::join!(
            members,
            host::placements::run(federation.clone()),
            host::planner::run(federation.clone()),
            host::reports::run(federation.clone()),
            services::fan_out(federation.clone()),
        );
    };
    tokio::join!(shutdown.run_until_cancelled(Box::pin(loops)), events);
}
