//! Moves one pod: marks it so that its owner starts another one, waits until that is available in a better zone, takes the old
//! pod out of its Services, and evicts it. All state is in the mark, so a new leader can go on.

use std::{sync::Arc, time::Duration};

use k8s_openapi::api::core::v1::Pod;
use kube::{Api, Client, api::PostParams};
use serde_json::{Value, json};
use tokio::time::{Instant, sleep};
use trireme_controlloop::{ControllerError, EventKind, Lean, ObjectKey, error::Doing, meta::uid};
use trireme_placement::pod_summary::PodSummary;

use super::{controller::Controller, pod_writes::annotate, spread::PodsByZone};
use crate::{
    common::{
        pod_status,
        zones::{
            lost::is_lost,
            moving::{MOVING, MoveStep},
        },
    },
    replica_set::DELETION_COST,
};

/// As long as a Deployment waits for progress by default.
const MOVE_TIMEOUT: Duration = Duration::from_secs(600);
/// Long enough for the EndpointSlices, and then the rules of every node, to follow.
const DRAIN_TIME: Duration = Duration::from_secs(2);
const POLL_INTERVAL: Duration = Duration::from_millis(200);
const RETRY_PAUSE: Duration = Duration::from_secs(2);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum MoveOutcome {
    /// The old pod is gone.
    Ended,
    Failed,
}

enum Replacement {
    Missing,
    Starting(Arc<PodSummary>),
    Available(Arc<PodSummary>),
    /// The scheduler has found no node for it, or none in a better zone.
    Misplaced(Arc<PodSummary>),
}

pub async fn carry_out(controller: &Controller, pod: Arc<PodSummary>) -> MoveOutcome {
    let client = &controller.context.client;
    let key = ObjectKey::of(&*pod);
    let deadline = Instant::now() + MOVE_TIMEOUT;
    loop {
        let current = controller.pods.get(&key).filter(|current| current.metadata.uid == pod.metadata.uid);
        let Some(pod) = current.filter(|pod| pod_status::is_active(pod)) else { return MoveOutcome::Ended };
        let is_late = Instant::now() >= deadline;
        let step = match replacement(controller, &pod) {
            _ if MoveStep::of(&pod).is_none() && is_late => return MoveOutcome::Failed,
            _ if MoveStep::of(&pod).is_none() => set_step(client, &pod, Some(MoveStep::Replacing)).await.map(|()| None),
            Replacement::Misplaced(new) => {
                give_up(controller, &pod, Some(&new), "the new pod was not scheduled to a better zone").await
            }
            Replacement::Missing if is_late => {
                give_up(controller, &pod, None, "its owner did not create a replacement pod").await
            }
            Replacement::Starting(new) if is_late => give_up(controller, &pod, Some(&new), "the new pod is not ready").await,
            Replacement::Available(new) if is_late => {
                give_up(controller, &pod, Some(&new), "a disruption budget blocks its eviction").await
            }
            Replacement::Available(new) => drain_and_evict(controller, &pod, &new).await,
            Replacement::Missing | Replacement::Starting(_) if MoveStep::of(&pod) == Some(MoveStep::Draining) => {
                set_step(client, &pod, Some(MoveStep::Replacing)).await.map(|()| None)
            }
            Replacement::Missing | Replacement::Starting(_) => Ok(None),
        };
        match step {
            Ok(Some(outcome)) => return outcome,
            Ok(None) => sleep(POLL_INTERVAL).await,
            Err(error) => {
                tracing::debug!(%error, "failed to move a pod; retrying");
                sleep(RETRY_PAUSE).await;
            }
        }
    }
}

/// The replacement is the newest pod of the owner, if that has all its replicas without the old pod.
fn replacement(controller: &Controller, old: &PodSummary) -> Replacement {
    let Some(workload) = controller.workloads.of(old) else { return Replacement::Missing };
    let mut others = controller.pods.controlled_by(uid(workload.owner()));
    others.retain(|pod| pod_status::is_active(pod) && !is_lost(pod) && pod.metadata.uid != old.metadata.uid);
    let is_available = |pod: &PodSummary| pod_status::is_available(pod, workload.min_ready_seconds(), controller.now());
    let by_zone: PodsByZone = others.iter().filter_map(|pod| controller.zone_of(pod)).collect();
    let from = controller.zone_of(old).unwrap_or_default();
    let is_better = |pod: &PodSummary| controller.zone_of(pod).map(|to| by_zone.is_better_after_move(&from, &to));
    // Creation times have only whole seconds.
    let newest = others.iter().max_by_key(|pod| (pod.metadata.creation_timestamp.clone(), !is_available(pod), is_better(pod)));
    if others.len() < workload.replicas() {
        return Replacement::Missing;
    }
    let Some(new) = newest.cloned() else { return Replacement::Missing };
    if is_better(&new) == Some(false) || is_unschedulable(&new) {
        Replacement::Misplaced(new)
    } else if others.iter().all(|pod| is_available(pod)) {
        Replacement::Available(new)
    } else {
        Replacement::Starting(new)
    }
}

fn is_unschedulable(pod: &PodSummary) -> bool {
    let mut conditions = pod.status.iter().flat_map(|status| status.conditions.iter().flatten());
    conditions.any(|it| it.type_ == "PodScheduled" && it.status == "False" && it.reason.as_deref() == Some("Unschedulable"))
}

async fn drain_and_evict(
    controller: &Controller,
    old: &PodSummary,
    new: &PodSummary,
) -> Result<Option<MoveOutcome>, ControllerError> {
    let client = &controller.context.client;
    // A pod that may not go must keep its traffic.
    if let Err(refusal) = evict(client, old, &["All"]).await {
        if MoveStep::of(old) == Some(MoveStep::Draining) {
            set_step(client, old, Some(MoveStep::Replacing)).await?;
        }
        return Err(refusal);
    }
    set_step(client, old, Some(MoveStep::Draining)).await?;
    sleep(DRAIN_TIME).await;
    if !matches!(replacement(controller, old), Replacement::Available(_)) {
        return Ok(None);
    }
    evict(client, old, &[]).await?;
    let message = format!("Replaced by {} in the zone {}", ObjectKey::of(new).name, controller.zone_of(new).unwrap_or_default());
    controller.context.recorder.event(old, EventKind::Normal, "MovedToZone", message);
    controller.context.config.zone_metrics.moved_pods.inc();
    Ok(Some(MoveOutcome::Ended))
}

/// Keeps the old pod. Its owner then has one pod too many, and must delete the new one: that asks no budget.
async fn give_up(
    controller: &Controller,
    old: &PodSummary,
    new: Option<&PodSummary>,
    why: &str,
) -> Result<Option<MoveOutcome>, ControllerError> {
    let client = &controller.context.client;
    if let Some(new) = new {
        annotate(client, new, DELETION_COST, Some(i32::MIN.to_string())).await?;
    }
    set_step(client, old, None).await?;
    controller.context.recorder.event(old, EventKind::Warning, "NotMoved", format!("The pod stays in its zone: {why}"));
    Ok(Some(MoveOutcome::Failed))
}

/// Sets the mark, or removes it.
pub async fn set_step(client: &Client, pod: &PodSummary, step: Option<MoveStep>) -> Result<(), ControllerError> {
    annotate(client, pod, MOVING, step.map(|step| step.mark(pod))).await
}

/// The eviction API asks the pod's disruption budget, and the budget for zones.
async fn evict(client: &Client, pod: &PodSummary, dry_run: &[&str]) -> Result<(), ControllerError> {
    let key = ObjectKey::of(pod);
    let api: Api<Lean<Pod>> = Api::namespaced(client.clone(), &key.namespace);
    let eviction = json!({
        "apiVersion": "policy/v1", "kind": "Eviction", "metadata": { "name": key.name },
        "deleteOptions": { "preconditions": { "uid": pod.metadata.uid }, "dryRun": dry_run },
    });
    let response: Result<Value, _> = api.create_subresource("eviction", &key.name, &PostParams::default(), &eviction).await;
    response.map(drop).doing(|| format!("evicting pod {key}"))
}
