//! The controllers that need only the API, each in a module of its own. They are its clients, and
//! never know how objects are stored or routed. Start reading at [`run`], then at `trireme_controlloop`, which has the informers
//! and work queues of all controllers, then at any controller.
//!
//! Every controller observes the current state, compares it with what objects ask for, and acts. It reacts to the state, not to
//! single events, and every action can be repeated safely. Decisions are pure functions that are tested with tables of cases, and
//! `testing::convergence` tests a controller with events in any order, stale caches, and a crash between any two writes. The
//! scheduler and the controllers share one watch of each kind, and keep only a summary of each pod.
//!
//! Each controller acts as a service account in `kube-system`, with Kubernetes' default role of that name. Informers and events
//! belong to `system:kube-controller-manager`. A new leader writes missing roles before it starts the loops. A denied loop logs
//! an error, and that fails every end-to-end test.
//!
//! - **Invariant**: a Job counts each pod once. A finished pod is listed in the Job's status, then loses its finalizer, and is
//!   counted when the cache shows that. A CronJob names each Job after its minute, so a retry creates no second one.
//! - **Invariant**: a claim that is only missing from a cache never causes the release of its volume. The controllers of volumes
//!   make one write in each pass.
//! - **Invariant**: a volume of the built-in provisioner with the policy `Delete` exists until its node has removed the
//!   directory.
//! - **Invariant**: a volume for one node is not attached to a second one while the first reports it in use, unless that node is
//!   deleted or out of service.
//! - **Invariant**: an autoscaler has the condition `ScaledToZero` before it sets its workload to zero.

#![forbid(unsafe_code)]

pub mod attach_detach;
pub mod bootstrap_token;
mod common;
mod context;
pub mod cron_job;
pub mod daemon_set;
pub mod deployment;
pub mod device_taint_eviction;
pub mod disruption_budget;
pub mod endpoint_slice;
pub mod endpoint_slice_mirroring;
pub mod endpoints;
pub mod ephemeral_volume;
pub mod external_dns;
pub mod garbage_collector;
pub mod gateway;
pub mod job;
pub mod load_balancer;
pub mod local_provisioner;
pub mod namespace;
pub mod network_policies;
pub mod node_ipam;
pub mod node_lifecycle;
pub mod pod_autoscaler;
mod pod_control;
pub mod pod_gc;
pub mod replica_set;
pub mod replication_controller;
pub mod resource_claim;
pub mod role_aggregation;
pub mod service_account;
pub mod service_cidr;
pub mod signing_request;
pub mod stateful_set;
pub mod storage_protection;
pub mod ttl_after_finished;
pub mod volume_binding;
pub mod zones;

#[cfg(test)]
mod testing;
#[cfg(test)]
mod tests;

use std::sync::Arc;

use common::zones::held_pods::HeldPods;
pub use common::{address_pool, zones::metrics::ZoneMetrics};
pub use context::{AccountClients, ControllerContext, ControllersConfig, Master, Masters};
use futures::future::BoxFuture;
use k8s_openapi::api::{apps::v1::ReplicaSet, core::v1::ReplicationController};
use kube::Client;
use replica_set::ReplicaOwner;
use tokio::task::JoinSet;
use tokio_util::{sync::CancellationToken, task::TaskTracker};
use tracing::{error, info};
use trireme_controlloop::{Informers, RecorderSink};
use trireme_primitives::clock::Clock;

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
    ControllerEntry { name: zones::NAME, account: "zone-failover", start: zones::start },
    ControllerEntry { name: stateful_set::NAME, account: "statefulset-controller", start: stateful_set::start },
    ControllerEntry { name: daemon_set::NAME, account: "daemon-set-controller", start: daemon_set::start },
    ControllerEntry { name: pod_autoscaler::NAME, account: "horizontal-pod-autoscaler", start: pod_autoscaler::start },
    ControllerEntry { name: deployment::NAME, account: "deployment-controller", start: deployment::start },
    ControllerEntry { name: endpoint_slice::NAME, account: "endpointslice-controller", start: endpoint_slice::start },
    ControllerEntry {
        name: endpoint_slice_mirroring::NAME,
        account: "endpointslicemirroring-controller",
        start: endpoint_slice_mirroring::start,
    },
    ControllerEntry { name: endpoints::NAME, account: "endpoint-controller", start: endpoints::start },
    ControllerEntry { name: ephemeral_volume::NAME, account: "ephemeral-volume-controller", start: ephemeral_volume::start },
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
    ControllerEntry {
        name: role_aggregation::NAME,
        account: "clusterrole-aggregation-controller",
        start: role_aggregation::start,
    },
    ControllerEntry {
        name: storage_protection::claims::NAME,
        account: "pvc-protection-controller",
        start: storage_protection::claims::start,
    },
    ControllerEntry {
        name: storage_protection::volumes::NAME,
        account: "pv-protection-controller",
        start: storage_protection::volumes::start,
    },
    ControllerEntry {
        name: storage_protection::attributes_classes::NAME,
        account: "volumeattributesclass-protection-controller",
        start: storage_protection::attributes_classes::start,
    },
    ControllerEntry { name: service_cidr::NAME, account: "service-cidrs-controller", start: service_cidr::start },
    ControllerEntry {
        name: signing_request::approver::NAME,
        account: "certificate-controller",
        start: signing_request::approver::start,
    },
    ControllerEntry {
        name: signing_request::cleaner::NAME,
        account: "certificate-controller",
        start: signing_request::cleaner::start,
    },
    ControllerEntry { name: bootstrap_token::signer::NAME, account: "bootstrap-signer", start: bootstrap_token::signer::start },
    ControllerEntry { name: bootstrap_token::cleaner::NAME, account: "token-cleaner", start: bootstrap_token::cleaner::start },
    ControllerEntry { name: network_policies::NAME, account: "network-policies", start: network_policies::start },
    ControllerEntry { name: gateway::NAME, account: "gateway", start: gateway::start },
    ControllerEntry { name: external_dns::NAME, account: "external-dns", start: external_dns::start },
    ControllerEntry { name: attach_detach::NAME, account: "attachdetach-controller", start: attach_detach::start },
    ControllerEntry { name: resource_claim::NAME, account: "resource-claim-controller", start: resource_claim::start },
    ControllerEntry {
        name: device_taint_eviction::NAME,
        account: "device-taint-eviction-controller",
        start: device_taint_eviction::start,
    },
];

/// The names of all controllers.
pub fn names() -> impl Iterator<Item = &'static str> {
    CONTROLLERS.iter().map(|entry| entry.name)
}

/// Runs the controllers until `shutdown` is cancelled or one of them panics. Leaves no task behind.
///
/// `client` writes events.
pub fn run(
    informers: Informers,
    client: Client,
    client_of: AccountClients,
    config: ControllersConfig,
    clock: Arc<dyn Clock>,
    shutdown: CancellationToken,
) -> BoxFuture<'static, ()> {
    Box::pin(run_controllers(informers, client, client_of, config, clock, shutdown))
}

async fn run_controllers(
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
    let held_pods = HeldPods::default();
    for (position, entry) in CONTROLLERS.iter().enumerate() {
        let start = match entry.name {
            name if !config.disabled.contains(name) => entry.start,
            zones::NAME => zones::clean_up,
            // It then removes what it has created.
            gateway::NAME => gateway::start,
            name => {
                info!(controller = name, "disabled by the settings");
                continue;
            }
        };
        let context = ControllerContext {
            client: client_of(entry.account),
            client_of: client_of.clone(),
            informers: informers.clone(),
            recorder: sink.recorder(entry.name),
            config: config.clone(),
            clock: clock.clone(),
            held_pods: held_pods.clone(),
            shutdown: shutdown.clone(),
            seed: config.seed.wrapping_mul(31).wrapping_add(position as u64),
        };
        info!(controller = entry.name, "starting");
        controllers.spawn(start(context));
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
