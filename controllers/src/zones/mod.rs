//! Handles the loss and the return of zones (`docs/decisions/020-three-reactions.md`). These loops share the work:
//!
//! | loop | does | decides with |
//! | --- | --- | --- |
//! | `suspicion` | makes a node Unknown as soon as other nodes agree that its machine is gone | `evidence` |
//! | `tracker` | keeps the state of each zone, and its `Zone` object | `state` |
//! | `replacement` | replaces the pods of lost machines, or holds them | `outages`, `policy`, `lost_pods` |
//! | `evacuation` | moves traffic and the leadership out of a zone with bad links | `bad_links` |
//! | `mover` | moves pods into a zone that has returned | `spread` |
//! | `budget` | keeps evictions out of the other zones while one is disrupted | |
//! | `drills` | starts, refuses and ends drills | `drill_plan` |
//!
//! - **Invariant**: no single node can make another one Unknown, and a node that sends heartbeats stays Ready.
//! - **Invariant**: only pods that may run twice are deleted before their tolerations end, and only once their replacements are
//!   available.
//! - **Invariant**: pods move only after a zone was down, and the old pod goes only when the new one is available.

mod bad_links;
mod budget;
mod controller;
mod drill_plan;
mod drills;
mod evacuation;
mod evidence;
mod lost_pods;
mod mover;
mod one_move;
mod outages;
mod pod_writes;
mod policy;
mod replacement;
mod spread;
mod state;
mod suspicion;
#[cfg(test)]
mod tests;
mod tracker;
mod workloads;

use std::sync::Arc;

use futures::future::BoxFuture;
use tokio::sync::watch;
use trireme_controlloop::{ControllerError, crds, informer::Informer};
use trireme_placement::{
    pod_summary::PodSummary,
    zones::{Evacuation, Zone, ZonePolicy},
};
use trireme_primitives::zones::FAILOVER_PART;

use self::{
    budget::Budget,
    controller::{CRDS, Controller},
    suspicion::Suspicion,
    workloads::Workloads,
};
use crate::{
    common::zones::{
        lost::{is_kept_from_preempting, is_lost},
        moving::MoveStep,
    },
    context::ControllerContext,
};

/// The controller's name in logs and events.
pub const NAME: &str = FAILOVER_PART;

/// Starts the controller.
pub fn start(context: ControllerContext) -> BoxFuture<'static, ()> {
    let shutdown = context.shutdown.clone();
    let metrics = context.config.zone_metrics.clone();
    let suspicion = Suspicion::start(&context);
    Box::pin(async move {
        // Finding lost machines must not wait for anything else.
        let work = async { tokio::join!(suspicion.run(), follow_zones(context, &suspicion)) };
        shutdown.run_until_cancelled(work).await;
        metrics.forget_zones();
    })
}

async fn follow_zones(context: ControllerContext, suspicion: &Suspicion) {
    crds::install(&context.client, CRDS).await;
    let objects: Arc<Informer<Zone>> = context.informers.get();
    let policies: Arc<Informer<ZonePolicy>> = context.informers.get();
    let evacuations: Arc<Informer<Evacuation>> = context.informers.get();
    let controller = Controller {
        nodes: context.informers.get(),
        pods: context.informers.get(),
        workloads: Workloads::watch(&context, policies),
        zones: watch::Sender::default(),
        spread_zones: watch::Sender::default(),
        evacuation: watch::Sender::default(),
        context,
    };
    let budget = Budget::watch(&controller);
    tokio::join!(objects.synced(), controller.nodes.synced(), controller.pods.synced(), controller.workloads.synced());
    evacuations.synced().await;
    controller.evacuation.send_replace(evacuation::in_effect(&evacuations, controller.now()));
    tokio::join!(
        tracker::run(&controller, suspicion, &objects),
        replacement::run(&controller, suspicion),
        evacuation::run(&controller, &evacuations),
        mover::run(&controller, &budget),
        budget.run(&controller),
        drills::run(&controller, suspicion),
    );
}

/// Runs instead of the controller if that is disabled. Removes what an earlier leader has left, and would have an effect.
pub fn clean_up(context: ControllerContext) -> BoxFuture<'static, ()> {
    let pods: Arc<Informer<PodSummary>> = context.informers.get();
    Box::pin(async move {
        let work = async {
            budget::remove_lease(&context.client).await;
            pods.synced().await;
            for pod in pods.list() {
                if let Err(error) = remove_marks(&context, &pod).await {
                    tracing::warn!(%error, "failed to remove the marks of zone failover from a pod");
                }
            }
        };
        context.shutdown.run_until_cancelled(work).await;
    })
}

async fn remove_marks(context: &ControllerContext, pod: &PodSummary) -> Result<(), ControllerError> {
    if is_lost(pod) {
        pod_writes::restore(context, pod).await?;
    }
    if is_kept_from_preempting(pod) {
        pod_writes::allow_preemption(&context.client, pod).await?;
    }
    if MoveStep::of(pod).is_some() {
        one_move::set_step(&context.client, pod, None).await?;
    }
    Ok(())
}
