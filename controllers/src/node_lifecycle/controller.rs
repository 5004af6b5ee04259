//! Starts the node lifecycle controller: the heartbeat monitor, and the workers that set taints.

use std::sync::{
    Arc,
    atomic::{AtomicBool, Ordering},
};

use futures::future::BoxFuture;
use k8s_openapi::api::core::v1::Node;
use parking_lot::Mutex;
use trireme_controlloop::{Change, EventKind, WorkQueue, meta::name};
use trireme_placement::pod_summary::PodSummary;
use trireme_primitives::zones::FAILOVER_PART;

use super::{
    health::is_unknown,
    monitor::{Monitor, MonitorState},
    pod_index::PodIndex,
    zones::{Rates, Zones},
};
use crate::context::ControllerContext;

/// The controller's name in logs and events.
pub const NAME: &str = "node-controller";

/// Starts the controller.
pub fn start(context: ControllerContext) -> BoxFuture<'static, ()> {
    let config = &context.config;
    let rates = Rates { primary: config.node_eviction_rate, secondary: config.secondary_node_eviction_rate };
    let pods = context.informers.get::<PodSummary>();
    let monitor = Arc::new(Monitor {
        client: context.client.clone(),
        nodes: context.informers.get(),
        leases: context.informers.get(),
        index: PodIndex::follow(pods.clone()),
        held: context.held_pods.clone(),
        queue: WorkQueue::new(NAME, context.seed),
        recorder: context.recorder.clone(),
        clock: context.clock.clone(),
        grace: config.node_grace,
        startup_grace: config.node_startup_grace,
        has_zone_failover: !config.disabled.contains(FAILOVER_PART),
        state: Mutex::new(MonitorState::new(Zones::new(rates))),
        must_check: AtomicBool::new(false),
    });
    let taint = context
        .control_loop(&monitor, &monitor.queue)
        .on_later(&monitor.nodes, record_node_event)
        .on_later(&monitor.nodes, check_soon)
        .reconciles(&monitor.nodes)
        .reads(&monitor.leases)
        .reads(&pods)
        .run(|monitor, key| async move { monitor.taint(&key).await });
    let watch = context.shutdown.run_until_cancelled_owned(async move {
        tokio::join!(monitor.nodes.synced(), monitor.leases.synced(), pods.synced());
        monitor.run().await;
    });
    Box::pin(async move {
        tokio::join!(taint, watch);
    })
}

fn check_soon(monitor: &Monitor, change: &Change<Node>) {
    if matches!(change, Change::Updated { old, new } if is_unknown(old) != is_unknown(new)) {
        monitor.must_check.store(true, Ordering::Relaxed);
    }
}

/// Records the event that a node was added or deleted.
fn record_node_event(monitor: &Monitor, change: &Change<Node>) {
    let node = change.object();
    let node_name = name(&node.metadata);
    let (reason, what) = match change {
        Change::Added(_) => ("RegisteredNode", format!("Registered Node {node_name} in Controller")),
        Change::Deleted(_) => ("RemovingNode", format!("Removing Node {node_name} from Controller")),
        Change::Updated { .. } => return,
    };
    monitor.recorder.event(&**node, EventKind::Normal, reason, format!("Node {node_name} event: {what}"));
}
