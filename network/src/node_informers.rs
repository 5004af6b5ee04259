//! The objects that every node follows.

use k8s_openapi::api::{
    core::v1::{Namespace, Node, Service},
    discovery::v1::EndpointSlice,
    networking::v1::NetworkPolicy,
};
use kube::Client;
use tokio_util::{sync::CancellationToken, task::TaskTracker};
use trireme_controlloop::Informers;
use trireme_placement::zones::{Drill, Evacuation};

/// The informers for all parts of a node. The kinds below come from the shared node feed, and have only the fields in
/// `api/server/src/node_feed/projection.rs`.
pub fn node_informers(client: Client, shutdown: CancellationToken, seed: u64) -> Informers {
    let informers = Informers::new(client, TaskTracker::new(), shutdown, seed);
    informers.feed(|kinds| {
        kinds.add::<Node>().add::<Namespace>().add::<Service>().add::<EndpointSlice>();
        kinds.add::<NetworkPolicy>().add::<Drill>().add::<Evacuation>();
    });
    informers
}
