//! All controllers of the cluster except the scheduler, each in a module of its own. They are clients of the Kubernetes API and
//! never know how objects are stored or routed. Start reading at [`run`], then at `trireme_controlloop`, which has the informers
//! and work queues of all controllers, then at any controller.

#![forbid(unsafe_code)]

pub mod autoscaler;
mod context;
mod control_loop;
pub mod cron_job;
pub mod daemon_set;
mod deadline;
pub mod deployment;
mod disruption;
pub mod disruption_budget;
pub mod endpoint_slice;
pub mod endpoint_slice_mirroring;
pub mod endpoints;
pub mod ephemeral_volume;
pub mod event_ttl;
pub mod garbage_collector;
mod int_or_percent;
pub mod job;
pub mod load_balancer;
pub mod local_provisioner;
pub mod namespace;
pub mod node_ipam;
pub mod node_lifecycle;
mod pod_control;
pub mod pod_gc;
pub mod replica_set;
pub mod replication_controller;
mod revision_history;
pub mod service_account;
pub mod stateful_set;
mod template_hash;
pub mod ttl_after_finished;
pub mod volume_binding;
mod volume_step;

#[cfg(test)]
mod convergence;
#[cfg(test)]
mod testing;
#[cfg(test)]
mod tests;
#[cfg(test)]
mod volume_tests;

use std::sync::Arc;

pub use context::{AccountClients, ControllerContext, ControllersConfig};
use futures::future::BoxFuture;
use k8s_openapi::api::{apps::v1::ReplicaSet, core::v1::ReplicationController};
use kube::Client;
use replica_set::ReplicaOwner;
use tokio::task::JoinSet;
use tokio_util::{sync::CancellationToken, task::TaskTracker};
use tracing::{error, info};
use trireme_api::clock::Clock;
use trireme_controlloop::{Informers, RecorderSink};

/// One row of the table of controllers.
struct ControllerEntry {
    /// The name in logs and events, as in Kubernetes.
    name: &'static str,
    /// The service account in `kube-system` whose role limits the controller, as in Kubernetes.
    account: &'static str,
    /// Registers event handlers at once and returns the controller, which runs until `shutdown` is cancelled.
    start: fn(ControllerContext) -> BoxFuture<'static, ()>,
}

const CONTROLLERS: &[ControllerEntry] = &[
    // In a large cluster, the first ones are at work soonest after a fail-over.
    ControllerEntry {
        name: ReplicaSet::CONTROLLER_NAME,
        account: "replicaset-controller",
        start: replica_set::start::<ReplicaSet>,
    },
    ControllerEntry { name: stateful_set::NAME, account: "statefulset-controller", start: stateful_set::start },
    ControllerEntry { name: daemon_set::NAME, account: "daemon-set-controller", start: daemon_set::start },
    ControllerEntry { name: autoscaler::NAME, account: "horizontal-pod-autoscaler", start: autoscaler::start },
    ControllerEntry { name: deployment::NAME, account: "deployment-controller", start: deployment::start },
    ControllerEntry { name: endpoint_slice::NAME, account: "endpointslice-controller", start: endpoint_slice::start },
    ControllerEntry {
        name: endpoint_slice_mirroring::NAME,
        account: "endpointslicemirroring-controller",
        start: endpoint_slice_mirroring::start,
    },
    ControllerEntry { name: endpoints::NAME, account: "endpoint-controller", start: endpoints::start },
    ControllerEntry { name: ephemeral_volume::NAME, account: "ephemeral-volume-controller", start: ephemeral_volume::start },
    ControllerEntry { name: event_ttl::NAME, account: "event-ttl", start: event_ttl::start },
    ControllerEntry { name: garbage_collector::NAME, account: "generic-garbage-collector", start: garbage_collector::start },
    ControllerEntry { name: job::NAME, account: "job-controller", start: job::start },
    ControllerEntry { name: cron_job::NAME, account: "cronjob-controller", start: cron_job::start },
    ControllerEntry {
        name: ttl_after_finished::NAME,
        account: "ttl-after-finished-controller",
        start: ttl_after_finished::start,
    },
    ControllerEntry { name: disruption_budget::NAME, account: "disruption-controller", start: disruption_budget::start },
    ControllerEntry { name: load_balancer::NAME, account: "service-controller", start: load_balancer::start },
    ControllerEntry { name: local_provisioner::NAME, account: "local-volume-provisioner", start: local_provisioner::start },
    ControllerEntry { name: namespace::NAME, account: "namespace-controller", start: namespace::start },
    ControllerEntry { name: node_ipam::NAME, account: "node-controller", start: node_ipam::start },
    ControllerEntry { name: node_lifecycle::NAME, account: "node-controller", start: node_lifecycle::start },
    ControllerEntry {
        name: node_lifecycle::taint_eviction::NAME,
        account: "node-controller",
        start: node_lifecycle::taint_eviction::start,
    },
    ControllerEntry { name: pod_gc::NAME, account: "pod-garbage-collector", start: pod_gc::start },
    ControllerEntry { name: service_account::NAME, account: "service-account-controller", start: service_account::start },
    ControllerEntry {
        name: ReplicationController::CONTROLLER_NAME,
        account: "replication-controller",
        start: replica_set::start::<ReplicationController>,
    },
    ControllerEntry { name: volume_binding::NAME, account: "persistent-volume-binder", start: volume_binding::start },
];

/// The names of all controllers.
pub fn names() -> impl Iterator<Item = &'static str> {
    CONTROLLERS.iter().map(|entry| entry.name)
}

/// Runs the controllers until `shutdown` is cancelled or one of them panics. Leaves no task behind.
///
/// `client` writes events.
pub async fn run(
    informers: Informers,
    client: Client,
    client_of: AccountClients,
    config: ControllersConfig,
    clock: Arc<dyn Clock>,
    shutdown: CancellationToken,
) {
    // With a child token, dropping this future stops everything too.
    let shutdown = shutdown.child_token();
    let _cancel_on_drop = shutdown.clone().drop_guard();
    let tasks = TaskTracker::new();
    let sink = RecorderSink::new(clock.clone());
    let mut controllers = JoinSet::new();
    for (position, entry) in CONTROLLERS.iter().enumerate() {
        if config.disabled.contains(entry.name) {
            info!(controller = entry.name, "disabled by the settings");
            continue;
        }
        let context = ControllerContext {
            client: client_of(entry.account),
            client_of: client_of.clone(),
            informers: informers.clone(),
            recorder: sink.recorder(entry.name),
            config: config.clone(),
            clock: clock.clone(),
            shutdown: shutdown.clone(),
            seed: config.seed.wrapping_mul(31).wrapping_add(position as u64),
        };
        info!(controller = entry.name, "starting");
        controllers.spawn((entry.start)(context));
        // So it waits only for its own and earlier handlers to get the objects that were cached on standby.
        tokio::task::yield_now().await;
    }
    tasks.spawn(sink.run(client, shutdown.clone()));
    tasks.close();
    while let Some(ended) = controllers.join_next().await {
        if let Err(failure) = ended {
            error!(error = %failure, "a controller panicked; stopping all controllers");
            // The others rely on what the failed one maintains, so all stop and can be restarted together.
            shutdown.cancel();
        }
    }
    shutdown.cancelled().await;
    tasks.wait().await;
    info!("controllers stopped");
}
