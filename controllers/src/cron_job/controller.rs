//! The CronJob controller: it carries out the plan for one CronJob.

use std::{
    collections::{HashMap, HashSet},
    sync::Arc,
};

use futures::future::BoxFuture;
use jiff::Timestamp;
use k8s_openapi::{
    api::batch::v1::{CronJob, CronJobSpec, CronJobStatus, Job},
    apimachinery::pkg::apis::meta::v1::Time,
};
use kube::{
    Api, Client, Resource,
    api::{DeleteParams, PostParams, Preconditions},
};
use parking_lot::Mutex;
use trireme_controlloop::{
    Change, ControllerError, EventKind, Informer, Next, ObjectKey, Recorder, WorkQueue,
    error::{Doing, is_already_exists, is_namespace_terminating, is_not_found, message},
    meta::{controller_of, name, namespace, uid},
};
use trireme_primitives::{clock::Clock, names::is_dns1123_subdomain};

use super::plan::{Observed, Run, plan};
use crate::{
    common::{deadline::wait_until, placed::FollowPlacements},
    context::ControllerContext,
};

/// The controller's name in logs and events.
pub const NAME: &str = "cronjob-controller";

/// Of the listed Jobs that the cache lacks, only the newest can be too new for it.
const MAX_LOOKUPS_PER_PASS: usize = 20;

struct Controller {
    client: Client,
    cron_jobs: Arc<Informer<CronJob>>,
    jobs: Arc<Informer<Job>>,
    queue: Arc<WorkQueue<ObjectKey>>,
    schedules: Mutex<HashMap<ObjectKey, KnownSchedule>>,
    recorder: Recorder,
    clock: Arc<dyn Clock>,
}

struct KnownSchedule {
    text_and_zone: (String, Option<String>),
    changed: Option<Timestamp>,
}

/// Starts the controller.
pub fn start(context: ControllerContext) -> BoxFuture<'static, ()> {
    let controller = Arc::new(Controller {
        client: context.client.clone(),
        cron_jobs: context.informers.get(),
        jobs: context.informers.get(),
        queue: WorkQueue::new(NAME, context.seed),
        schedules: Mutex::default(),
        recorder: context.recorder.clone(),
        clock: context.clock.clone(),
    });
    context
        .control_loop(&controller, &controller.queue)
        .reconciles(&controller.cron_jobs)
        .except_placed(&context.config.placed, &controller.cron_jobs)
        .on(&controller.jobs, Controller::job_changed)
        .run(|controller, key| async move { controller.reconcile(&key).await })
}

fn owns(cron: &CronJob, job: &Job) -> bool {
    job.metadata.namespace == cron.metadata.namespace
        && controller_of(&job.metadata).is_some_and(|owner| owner.uid == uid(&cron.metadata))
}

impl Controller {
    fn job_changed(&self, change: &Change<Job>) {
        let old = if let Change::Updated { old, .. } = change { Some(old) } else { None };
        for job in old.into_iter().chain([change.object()]) {
            if let Some(owner) = controller_of(&job.metadata).filter(|owner| owner.kind == "CronJob") {
                self.queue.add(ObjectKey::new(namespace(&job.metadata), &owner.name));
            }
        }
    }

    async fn reconcile(&self, key: &ObjectKey) -> Result<Next, ControllerError> {
        let cron = self.cron_jobs.get(key);
        let Some(cron @ CronJob { spec, .. }) = cron.as_deref() else {
            self.schedules.lock().remove(key);
            return Ok(Next::Done);
        };
        let api: Api<CronJob> = Api::namespaced(self.client.clone(), &key.namespace);
        let jobs = self.jobs_of(cron).await?;
        let now = self.clock.now();
        let mut plan = plan(&Observed { cron, jobs: &jobs, rescheduled: self.last_change(key, spec, now), now });
        if let Some(time) = plan.wake_at {
            self.queue.add_after(key.clone(), wait_until(time, now));
        }
        let mut started = Ok(());
        if let Some(run) = plan.run {
            // The cache may lack a suspension, or the record of a Job that has run and is deleted already.
            let live = api.get_opt(&key.name).await.doing(|| format!("reading {key}"))?;
            if live.is_none_or(|live| live.metadata.resource_version != cron.metadata.resource_version) {
                return Ok(Next::Done);
            }
            started = self.start_run(cron, run, &mut plan.status).await;
        }
        if plan.status != cron.status.clone().unwrap_or_default() {
            let next = CronJob { status: Some(plan.status), ..cron.clone() };
            match api.replace_status(&key.name, &PostParams::default(), &next).await {
                Err(failure) if is_not_found(&failure) => return Ok(Next::Done),
                outcome => drop(outcome.doing(|| format!("writing the status of {key}"))?),
            }
        }
        for (kind, reason, message) in plan.events {
            self.recorder.event(cron, kind, reason, message);
        }
        // Only now does the status have the times of these Jobs.
        for job in &plan.expired {
            self.delete_job(cron, job).await?;
        }
        started.map(|()| Next::Done)
    }

    fn last_change(&self, key: &ObjectKey, spec: &CronJobSpec, now: Timestamp) -> Option<Timestamp> {
        let mut schedules = self.schedules.lock();
        let text_and_zone = (spec.schedule.clone(), spec.time_zone.clone());
        let changed = schedules.get(key).and_then(|it| if it.text_and_zone == text_and_zone { it.changed } else { Some(now) });
        schedules.insert(key.clone(), KnownSchedule { text_and_zone, changed });
        changed
    }

    fn jobs_api(&self, cron: &CronJob) -> Api<Job> {
        Api::namespaced(self.client.clone(), namespace(&cron.metadata))
    }

    /// Ordered by name.
    async fn jobs_of(&self, cron: &CronJob) -> Result<Vec<Arc<Job>>, ControllerError> {
        let mut jobs = self.jobs.controlled_by(uid(&cron.metadata));
        jobs.retain(|job| owns(cron, job));
        let cached: HashSet<&str> = jobs.iter().map(|job| name(&job.metadata)).collect();
        let listed = cron.status.iter().flat_map(|status| status.active.iter().flatten()).filter_map(|job| job.name.as_deref());
        let uncached = listed.rev().filter(|name| !cached.contains(name) && is_dns1123_subdomain(name).is_empty());
        let uncached: HashSet<&str> = uncached.take(MAX_LOOKUPS_PER_PASS).collect();
        for name in uncached {
            jobs.extend(self.read_job(cron, name).await?.map(Arc::new));
        }
        jobs.sort_by(|left, right| left.metadata.name.cmp(&right.metadata.name));
        Ok(jobs)
    }

    async fn read_job(&self, cron: &CronJob, name: &str) -> Result<Option<Job>, ControllerError> {
        Ok(self.jobs_api(cron).get_opt(name).await.doing(|| format!("reading job {name}"))?.filter(|job| owns(cron, job)))
    }

    async fn start_run(&self, cron: &CronJob, run: Run, status: &mut CronJobStatus) -> Result<(), ControllerError> {
        for job in &run.replaces {
            self.delete_job(cron, job).await?;
        }
        if !run.replaces.is_empty() {
            status.active = None;
        }
        if let Some(job) = self.create_job(cron, &run.job).await? {
            status.active.get_or_insert_default().push(job.object_ref(&()));
            status.last_schedule_time = Some(Time(run.time));
        }
        Ok(())
    }

    /// `None` in a namespace that is being deleted.
    async fn create_job(&self, cron: &CronJob, job: &Job) -> Result<Option<Job>, ControllerError> {
        let name = name(&job.metadata);
        let failure = match self.jobs_api(cron).create(&PostParams::default(), job).await {
            Ok(created) => {
                self.recorder.event(cron, EventKind::Normal, "SuccessfulCreate", format!("Created job {name}"));
                return Ok(Some(created));
            }
            Err(failure) if is_namespace_terminating(&failure) => return Ok(None),
            Err(failure) => failure,
        };
        if is_already_exists(&failure)
            && let Some(of_earlier_attempt) = self.read_job(cron, name).await?
        {
            return Ok(Some(of_earlier_attempt));
        }
        self.recorder.event(cron, EventKind::Warning, "FailedCreate", format!("Error creating job: {}", message(&failure)));
        Err(failure).doing(|| format!("creating job {name}"))
    }

    async fn delete_job(&self, cron: &CronJob, job: &Job) -> Result<(), ControllerError> {
        let name = name(&job.metadata);
        let only_this_one = Preconditions { uid: job.metadata.uid.clone(), resource_version: None };
        match self.jobs_api(cron).delete(name, &DeleteParams::background().preconditions(only_this_one)).await {
            Ok(_) => self.recorder.event(cron, EventKind::Normal, "SuccessfulDelete", format!("Deleted job {name}")),
            Err(failure) if is_not_found(&failure) => {}
            Err(failure) => {
                self.recorder.event(cron, EventKind::Warning, "FailedDelete", format!("Deleted job: {}", message(&failure)));
                return Err(failure).doing(|| format!("deleting job {name}"));
            }
        }
        Ok(())
    }
}
