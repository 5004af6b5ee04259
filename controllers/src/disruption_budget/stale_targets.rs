//! Resets the `DisruptionTarget` condition of a pod whose announced deletion never came. Otherwise, a Job's failure policy would
//! take a later failure of the pod for a disruption.

use std::sync::Arc;

use futures::future::BoxFuture;
use jiff::Timestamp;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use kube::Client;
use serde_json::json;
use trireme_controlloop::{ControllerError, Informer, Next, ObjectKey, WorkQueue, error::Doing};
use trireme_placement::pod_summary::PodSummary;
use trireme_primitives::clock::Clock;

use crate::{
    common::{
        deadline::{next_pass, plus_seconds},
        pod_status::is_active,
    },
    context::ControllerContext,
};

const CONDITION: &str = "DisruptionTarget";
const STALE_AFTER_SECONDS: i64 = 120;

struct Controller {
    client: Client,
    pods: Arc<Informer<PodSummary>>,
    clock: Arc<dyn Clock>,
}

pub fn start(context: &ControllerContext) -> BoxFuture<'static, ()> {
    let controller =
        Arc::new(Controller { client: context.client.clone(), pods: context.informers.get(), clock: context.clock.clone() });
    let queue = WorkQueue::new("stale-disruption-targets", context.seed);
    context
        .control_loop(&controller, &queue)
        .on(&controller.pods, move |_, change| {
            if stale_at(change.object()).is_some() {
                queue.add(ObjectKey::of(&**change.object()));
            }
        })
        .workers(1)
        .run(|controller, key| async move { controller.reconcile(&key).await })
}

fn stale_at(pod: &PodSummary) -> Option<Timestamp> {
    let condition = pod.status.as_ref()?.conditions.as_ref()?.iter().find(|it| it.type_ == CONDITION && it.status == "True")?;
    let since = condition.last_transition_time.as_ref().map(|time| time.0).unwrap_or_default();
    // A node ends such a pod without deleting it, and may need the whole grace period.
    let is_ended_by_node = condition.reason.as_deref() == Some("TerminationByKubelet");
    (is_active(pod) && !is_ended_by_node).then(|| plus_seconds(since, STALE_AFTER_SECONDS))
}

impl Controller {
    async fn reconcile(&self, key: &ObjectKey) -> Result<Next, ControllerError> {
        let Some(pod) = self.pods.get(key) else { return Ok(Next::Done) };
        let stale_at = stale_at(&pod);
        let now = self.clock.now();
        if stale_at.is_none_or(|time| time > now) {
            return Ok(next_pass(stale_at, now));
        }
        let reset =
            json!({"type": CONDITION, "status": "False", "reason": null, "message": null, "lastTransitionTime": Time(now)});
        pod.patch_status(&self.client, json!({"conditions": [reset]}))
            .await
            .doing(|| format!("resetting {CONDITION} of {key}"))?;
        Ok(Next::Done)
    }
}
