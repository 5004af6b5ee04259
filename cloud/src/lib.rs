//! Machines from a cloud or a rack: the plug-ins of providers, and the leader's loops that use them. The crate is a client of the
//! API, and never knows how a provider makes a machine. Start at `proto/provider.proto`, then at [`run`].
//!
//! | loop | does | decides with |
//! | --- | --- | --- |
//! | `providers` | connects to each plug-in, lists its machines, and deletes the Nodes of those that are gone | `inventory` |
//! | `node_setup` | gives a Node its zone, addresses, and the labels and taints of its group | |
//! | `fencing` | powers off silent nodes with pods that must not run twice, or waits for their self-fencing | `fencing::limits` |
//! | `machine_groups` | adds machines for pending pods, and removes idle ones | the scheduler's `forecast` |
//! | `load_balancers` | gives Services the load balancers of a provider | |
//!
//! - **Invariant**: a node gets the taint `out-of-service` only after its plug-in has reported that it is off, or its
//!   self-fencing lease has ended.
//! - **Invariant**: each machine is written down before a plug-in is asked to create, destroy or power it off. A former leader
//!   cannot write, and a new one repeats the call with the same name.
//! - **Invariant**: no Node is deleted, and no machine destroyed, while the last check of its provider has failed.

#![forbid(unsafe_code)]

mod check;
pub mod command;
mod context;
mod fencing;
mod inventory;
mod load_balancers;
mod local;
mod machine_groups;
mod node_edits;
mod node_setup;
mod objects;
mod plugin;
mod providers;
mod registry;

use std::sync::Arc;

use futures::future::BoxFuture;
use tokio_util::sync::CancellationToken;
use trireme_controlloop::{RecorderSink, crds};

use self::context::Cloud;
pub use self::{
    context::{CloudConfig, Masters, Voter},
    plugin::messages::Join,
};

/// The name in logs, events and `--disable`, and the name of the service account.
pub const NAME: &str = "cloud-providers";

/// Runs the loops until `shutdown`.
pub fn run(config: CloudConfig, shutdown: CancellationToken) -> BoxFuture<'static, ()> {
    Box::pin(run_loops(config, shutdown))
}

async fn run_loops(config: CloudConfig, shutdown: CancellationToken) {
    let sink = RecorderSink::new(config.clock.clone());
    let recorder = sink.recorder(NAME);
    let events = sink.run(config.shared_client.clone(), shutdown.clone());
    let loops = async {
        crds::install(&config.client, objects::CRDS).await;
        let cloud = Arc::new(Cloud::new(config, recorder, shutdown.clone()));
        // Most clusters have no provider, and then need none of the loops.
        cloud.wait_until_used().await;
        tokio::join!(cloud.nodes.synced(), cloud.pods.synced(), cloud.volumes.synced());
        tokio::join!(
            providers::run(cloud.clone()),
            node_setup::run(cloud.clone()),
            fencing::run(cloud.clone()),
            machine_groups::run(cloud.clone()),
            load_balancers::run(cloud.clone()),
        );
    };
    tokio::join!(shutdown.run_until_cancelled(Box::pin(loops)), events);
}
