//! The Job controller: it carries out the plan for one Job, the status first.

use std::{collections::HashMap, sync::Arc, time::Duration};

use futures::{
    FutureExt,
    future::{BoxFuture, join, join_all},
};
use k8s_openapi::api::{
    batch::v1::{Job, JobSpec},
    core::v1::Namespace,
};
use kube::api::PostParams;
use parking_lot::Mutex;
use tokio::time::Instant;
use trireme_controlloop::{
    Change, ControllerError, Informer, Next, ObjectKey, Recorder, WorkQueue,
    claim::{Claim, claim, sort_candidates},
    error::{Doing, is_not_found},
    meta::{is_deleting, name, namespace, uid},
};
use trireme_placement::pod_summary::PodSummary;
use trireme_primitives::clock::Clock;

use super::{
    backoff::Backoff,
    conditions::terminal_condition,
    orphans,
    plan::{Lifecycle, Plan, plan},
    pods::{PodChange, TRACKING_FINALIZER, is_managed_elsewhere, write_finalizer},
};
use crate::{
    common::{deadline::wait_until, placed::FollowPlacements},
    context::ControllerContext,
    pod_control::{PodControl, PodOwner},
};

/// The controller's name in logs and events.
pub const NAME: &str = "job-controller";

/// A pass reads all pods of its Job, so the changes of a large Job share one. A small Job reacts at once.
const PAUSE_PER_POD: Duration = Duration::from_millis(2);
const MAX_PAUSE: Duration = Duration::from_secs(1);
const CONCURRENT_POD_CHANGES: usize = 64;

struct Controller {
    control: Arc<PodControl<Job>>,
    namespaces: Arc<Informer<Namespace>>,
    queue: Arc<WorkQueue<ObjectKey>>,
    running: Mutex<HashMap<ObjectKey, RunningJob>>,
    recorder: Recorder,
    clock: Arc<dyn Clock>,
}

/// What one pass over a Job leaves for the next.
struct RunningJob {
    uid: String,
    backoff: Backoff,
    /// The resource version that the last status write has replaced. Its status lacks pods that may have no finalizer by now.
    replaced_version: Option<String>,
    pause_end: Instant,
}

/// Starts the controller.
pub fn start(context: ControllerContext) -> BoxFuture<'static, ()> {
    let queue = WorkQueue::new(NAME, context.seed);
    let controller = Arc::new(Controller {
        control: PodControl::new(&context, &queue),
        namespaces: context.informers.get(),
        queue,
        running: Mutex::default(),
        recorder: context.recorder.clone(),
        clock: context.clock.clone(),
    });
    let jobs = context
        .control_loop(&controller, &controller.queue)
        .reads(&controller.control.owners)
        // A Job that has begun here ends here.
        .except_placed_unless(&context.config.placed, &controller.control.owners, |controller, job| {
            !controller.control.pods.controlled_by(uid(&job.metadata)).is_empty()
        })
        .reads(&controller.control.pods)
        .on(&controller.namespaces, Controller::namespace_changed)
        .run(|controller, key| async move { controller.reconcile(key).await });
    join(jobs, orphans::start(&context, controller.control.clone())).map(drop).boxed()
}

impl Controller {
    fn namespace_changed(&self, change: &Change<Namespace>) {
        let meta = &change.object().metadata;
        if is_deleting(meta) || matches!(change, Change::Deleted(_)) {
            for job in self.control.owners.list_in(name(meta)).iter() {
                self.queue.add(ObjectKey::of(&**job));
            }
        }
    }

    fn lifecycle(&self, job: &Job) -> Lifecycle {
        let namespace = self.namespaces.get(&ObjectKey::new("", namespace(&job.metadata)));
        let is_terminating = is_deleting(&job.metadata) || namespace.is_some_and(|namespace| is_deleting(&namespace.metadata));
        if is_terminating { Lifecycle::Terminating } else { Lifecycle::Active }
    }

    async fn reconcile(&self, key: ObjectKey) -> Result<Next, ControllerError> {
        let running = self.running.lock().remove(&key);
        let job = self.control.owners.get(&key).filter(|job| terminal_condition(job).is_none() && !is_managed_elsewhere(job));
        let Some(job @ Job { spec: Some(spec), .. }) = job.as_deref() else { return Ok(Next::Done) };
        let mut running = running.filter(|running| running.uid == uid(&job.metadata)).unwrap_or_else(|| RunningJob {
            uid: uid(&job.metadata).to_owned(),
            backoff: Backoff::default(),
            replaced_version: None,
            pause_end: Instant::now(),
        });
        let outcome = self.pass(job, spec, &mut running).await;
        self.running.lock().insert(key, running);
        outcome
    }

    async fn pass(&self, job: &Job, spec: &JobSpec, running: &mut RunningJob) -> Result<Next, ControllerError> {
        // The change that a cache lacks will queue the Job again.
        if job.metadata.resource_version == running.replaced_version || !self.control.may_act(job) {
            return Ok(Next::Done);
        }
        if running.pause_end > Instant::now() {
            return Ok(Next::After(running.pause_end - Instant::now()));
        }
        let Some(pods) = self.claim_pods(job).await? else { return Ok(Next::Done) };
        let now = self.clock.now();
        let plan = plan(job, self.lifecycle(job), spec, &pods, &mut running.backoff, now);
        if let Some(time) = plan.wake_at {
            self.queue.add_after(ObjectKey::of(job), wait_until(time, now));
        }
        self.carry_out(job, spec, plan, running).await?;
        // Only after a success: a pass that just waits would reset the queue's back-off.
        running.pause_end = Instant::now() + MAX_PAUSE.min(PAUSE_PER_POD.mul_f64(pods.len() as f64));
        Ok(Next::Done)
    }

    /// `None` after an adoption or a release. Counting relies on pods never going back in time, so it reads only the cache.
    async fn claim_pods(&self, job: &Job) -> Result<Option<Vec<Arc<PodSummary>>>, ControllerError> {
        let meta = &job.metadata;
        let sorted = sort_candidates(uid(meta), is_deleting(meta), &job.selector(), self.control.pods.claimable_by(meta));
        if sorted.adopt.is_empty() && sorted.release.is_empty() {
            return Ok(Some(sorted.owned));
        }
        let with_finalizer = Claim { finalizer: Some(TRACKING_FINALIZER), ..sorted };
        claim(job, &self.control.api(job), &self.control.api(job), with_finalizer).await.map(|_| None)
    }

    async fn carry_out(&self, job: &Job, spec: &JobSpec, plan: Plan, running: &mut RunningJob) -> Result<(), ControllerError> {
        if job.status.as_ref() != Some(&plan.status) {
            let name = name(&job.metadata);
            let next = Job { status: Some(plan.status), ..job.clone() };
            let written = match self.control.api::<Job>(job).replace_status(name, &PostParams::default(), &next).await {
                Err(failure) if is_not_found(&failure) => return Ok(()),
                outcome => outcome.doing(|| format!("writing the status of {name}"))?,
            };
            if written.metadata.resource_version != job.metadata.resource_version {
                running.replaced_version = next.metadata.resource_version;
            }
        }
        for (kind, reason, message) in plan.events {
            self.recorder.event(job, kind, reason, message);
        }
        let created = self.control.create(job, plan.create.into_iter().map(|pod| pod.build(job, spec))).await;
        let mut outcomes = vec![created.map_err(ControllerError::from)];
        for changes in plan.changes.chunks(CONCURRENT_POD_CHANGES) {
            outcomes.extend(join_all(changes.iter().map(|(pod, change)| self.change_pod(job, pod, *change))).await);
        }
        outcomes.into_iter().collect()
    }

    async fn change_pod(&self, job: &Job, pod: &Arc<PodSummary>, change: PodChange) -> Result<(), ControllerError> {
        write_finalizer(&self.control.api(job), pod, change).await?;
        if change == PodChange::Delete {
            self.control.delete(job, std::slice::from_ref(pod)).await?;
        }
        Ok(())
    }
}
