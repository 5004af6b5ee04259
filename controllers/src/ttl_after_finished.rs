//! Deletes a Job and its pods `ttlSecondsAfterFinished` after it has finished.
//!
//! Watches Jobs. Owns nothing.

use std::sync::Arc;

use futures::future::BoxFuture;
use jiff::Timestamp;
use k8s_openapi::api::batch::v1::Job;
use kube::{
    Api, Client,
    api::{DeleteParams, Preconditions},
};
use trireme_controlloop::{
    ControllerError, Informer, Next, ObjectKey, WorkQueue,
    error::{Doing, is_not_found},
    meta::is_deleting,
};
use trireme_primitives::clock::Clock;

use crate::{
    common::deadline::{next_pass, plus_seconds},
    context::ControllerContext,
    job::conditions::terminal_condition,
};

/// The controller's name in logs and events.
pub const NAME: &str = "ttl-after-finished-controller";

struct Controller {
    client: Client,
    jobs: Arc<Informer<Job>>,
    clock: Arc<dyn Clock>,
}

/// Starts the controller.
pub fn start(context: ControllerContext) -> BoxFuture<'static, ()> {
    let controller =
        Arc::new(Controller { client: context.client.clone(), jobs: context.informers.get(), clock: context.clock.clone() });
    context
        .control_loop(&controller, &WorkQueue::new(NAME, context.seed))
        .reconciles(&controller.jobs)
        .run(|controller, key| async move { controller.reconcile(&key).await })
}

fn expiry(job: &Job) -> Option<Timestamp> {
    if is_deleting(&job.metadata) {
        return None;
    }
    let seconds = job.spec.as_ref()?.ttl_seconds_after_finished?;
    Some(plus_seconds(terminal_condition(job)?.last_transition_time.as_ref()?.0, seconds.into()))
}

impl Controller {
    async fn reconcile(&self, key: &ObjectKey) -> Result<Next, ControllerError> {
        let Some(job) = self.jobs.get(key) else { return Ok(Next::Done) };
        let expiry = expiry(&job);
        let now = self.clock.now();
        if expiry.is_none_or(|expiry| expiry > now) {
            return Ok(next_pass(expiry, now));
        }
        // The user may just have extended the time.
        let unchanged = Preconditions { uid: job.metadata.uid.clone(), resource_version: job.metadata.resource_version.clone() };
        let jobs: Api<Job> = Api::namespaced(self.client.clone(), &key.namespace);
        match jobs.delete(&key.name, &DeleteParams::foreground().preconditions(unchanged)).await {
            Err(failure) if is_not_found(&failure) => Ok(Next::Done),
            outcome => outcome.map(|_| Next::Done).doing(|| format!("deleting job {key}")),
        }
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use serde_json::{Value, json};
    use trireme_controlloop::testing::{FakeApi, PausedClock, Stall};

    use super::*;
    use crate::testing::{RunningController, convergence::Scenario};

    fn job(name: &str, seconds: Option<i32>, condition: &str) -> Value {
        json!({"kind": "Job", "metadata": {"name": name, "namespace": "n"}, "spec": {"ttlSecondsAfterFinished": seconds},
            "status": {"conditions": [{"type": condition, "status": "True", "lastTransitionTime": "2026-01-01T00:00:00Z"}]}})
    }

    fn deleted(api: &FakeApi) -> Value {
        let jobs = api.list("jobs").into_iter().filter(|job| job["metadata"]["finalizers"][0] == "foregroundDeletion");
        jobs.map(|job| job["metadata"]["name"].clone()).collect()
    }

    #[test]
    fn only_expired_jobs_are_deleted() {
        let jobs = [
            job("complete", Some(0), "Complete"),
            job("failed", Some(700), "Failed"),
            job("shortened", Some(i32::MAX), "Complete"),
            job("not-yet", Some(1000), "Complete"),
            job("stopping", Some(0), "FailureTarget"),
            job("without-ttl", None, "Complete"),
        ];
        Scenario {
            controllers: &[start],
            setup: &|api| jobs.iter().for_each(|job| api.put(job.clone())),
            events: &[&|api| api.put(job("shortened", Some(5), "Complete"))],
            world: &|_, _| {},
            invariant: &|_| {},
            end: &deleted,
            duration: Duration::from_secs(800),
        }
        .ends_with(&json!(["complete", "failed", "shortened"]));
    }

    #[tokio::test(start_paused = true)]
    async fn an_extension_counts_before_the_cache_has_it() {
        let api = FakeApi::with_clock(PausedClock::start());
        api.put(job("a", Some(5), "Complete"));
        api.stall("jobs", Stall::Hold);
        let running = RunningController::start(&api, NAME, start);
        tokio::time::sleep(Duration::from_secs(1)).await;
        api.put(job("a", Some(500), "Complete"));
        api.until("an attempt to delete", |api| !api.requests().is_empty()).await;
        assert_eq!(deleted(&api), json!([]));
        running.stop().await;
    }
}
