//! The writes to pods that zone failover makes. A write that fails is decided again by the next pass.

use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use kube::{
    Api, Client,
    api::{Patch, PatchParams},
};
use serde_json::json;
use trireme_controlloop::{
    ControllerError, EventKind, ObjectKey,
    error::{Doing, is_not_found},
};
use trireme_placement::pod_summary::PodSummary;
use trireme_primitives::zones::{LOST_CONDITION, NO_PREEMPTION};

use super::controller::Controller;
use crate::{
    common::disruption::{delete_disrupted, disruption_target, not_ready},
    context::ControllerContext,
    node_lifecycle::{mark_not_ready, node_of},
};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LostPodWrite {
    MarkLost,
    MarkNotReady,
    Restore,
    /// The pod remains as Terminating until its node returns and has stopped it.
    Delete,
    AllowPreemption,
}

/// Each write of a status fails if the pod has changed since it was read.
pub async fn carry_out(controller: &Controller, pod: &PodSummary, write: LostPodWrite) {
    let context = &controller.context;
    let written = match write {
        LostPodWrite::MarkLost => mark_lost(controller, pod).await,
        LostPodWrite::MarkNotReady => return mark_not_ready(&context.client, &context.recorder, pod, controller.now()).await,
        LostPodWrite::Restore => restore(context, pod).await,
        LostPodWrite::Delete => delete(controller, pod).await,
        LostPodWrite::AllowPreemption => allow_preemption(&context.client, pod).await,
    };
    match written {
        Ok(()) => {}
        Err(error) if error.is_conflict() => tracing::debug!(pod = %ObjectKey::of(pod), "the pod has changed; retrying"),
        Err(error) => tracing::warn!(%error, "failed to replace a pod of a lost machine; retrying"),
    }
}

/// The reason of the pod's conditions and events, and what has happened.
fn cause(controller: &Controller, pod: &PodSummary) -> (&'static str, String) {
    let zone = controller.zone_of(pod).unwrap_or_default();
    if controller.zones.borrow().get(&zone).is_some_and(|zone| zone.state.is_down()) {
        ("ZoneLost", format!("The zone {zone} is lost"))
    } else {
        ("MachineLost", format!("The machine of {} is lost", node_of(pod).unwrap_or_default()))
    }
}

async fn mark_lost(controller: &Controller, pod: &PodSummary) -> Result<(), ControllerError> {
    let (reason, cause) = cause(controller, pod);
    let message = format!("{cause}; starting a replacement");
    set_lost_condition(&controller.context, pod, "True", reason, &message).await?;
    controller.context.recorder.event(pod, EventKind::Warning, reason, message);
    Ok(())
}

pub async fn restore(context: &ControllerContext, pod: &PodSummary) -> Result<(), ControllerError> {
    let message = "The pod is no longer being replaced";
    set_lost_condition(context, pod, "False", "Restored", message).await?;
    context.recorder.event(pod, EventKind::Normal, "Restored", message);
    Ok(())
}

async fn set_lost_condition(
    context: &ControllerContext,
    pod: &PodSummary,
    status: &str,
    reason: &str,
    message: &str,
) -> Result<(), ControllerError> {
    let now = Time(context.clock.now());
    let condition =
        json!({ "type": LOST_CONDITION, "status": status, "reason": reason, "message": message, "lastTransitionTime": now });
    match pod.patch_status(&context.client, json!({ "conditions": [condition] })).await {
        Err(error) if is_not_found(&error) => Ok(()),
        patched => patched.doing(|| format!("setting the condition {LOST_CONDITION} of pod {}", ObjectKey::of(pod))),
    }
}

async fn delete(controller: &Controller, pod: &PodSummary) -> Result<(), ControllerError> {
    let (reason, cause) = cause(controller, pod);
    let message = format!("{cause}, and the pod's replacement is available");
    let conditions = [disruption_target(reason, &message, controller.now()), not_ready(controller.now())];
    delete_disrupted(&controller.context.client, pod, json!({ "conditions": conditions })).await?;
    controller.context.recorder.event(pod, EventKind::Normal, "Replaced", message);
    controller.context.config.zone_metrics.replaced_pods.inc();
    Ok(())
}

pub async fn allow_preemption(client: &Client, pod: &PodSummary) -> Result<(), ControllerError> {
    annotate(client, pod, NO_PREEMPTION, None).await
}

/// Sets an annotation, or removes it.
pub async fn annotate(client: &Client, pod: &PodSummary, key: &str, value: Option<String>) -> Result<(), ControllerError> {
    let name = ObjectKey::of(pod);
    let api: Api<PodSummary> = Api::namespaced(client.clone(), &name.namespace);
    let patch = json!({ "metadata": { "uid": pod.metadata.uid, "annotations": { key: value } } });
    match api.patch(&name.name, &PatchParams::default(), &Patch::Merge(patch)).await {
        Err(error) if is_not_found(&error) => Ok(()),
        patched => patched.map(drop).doing(|| format!("annotating pod {name}")),
    }
}
