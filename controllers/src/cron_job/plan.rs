//! One pass over a CronJob: its status, the Job that is due, and the Jobs to delete. No I/O.

use std::{collections::HashSet, sync::Arc};

use jiff::{Timestamp, Zoned, tz::TimeZone};
use k8s_openapi::{
    api::batch::v1::{CronJob, CronJobSpec, CronJobStatus, Job},
    apimachinery::pkg::apis::meta::v1::{ObjectMeta, Time},
};
use kube::{Resource, ResourceExt};
use trireme_controlloop::{
    EventKind::{
        Normal, Warning, {self},
    },
    claim::controller_reference,
    meta::{is_deleting, name, uid},
};
use trireme_kinds::builtin::workloads::schedule;

use super::timetable::Timetable;
use crate::{
    common::deadline::plus_seconds,
    job::conditions::{COMPLETE, FAILED, terminal_condition},
};

const SCHEDULED_TIME: &str = "batch.kubernetes.io/cronjob-scheduled-timestamp";
const MISSED_TIMES_BEFORE_WARNING: usize = 100;

pub struct Observed<'a> {
    pub cron: &'a CronJob,
    /// The Jobs with its controller reference.
    pub jobs: &'a [Arc<Job>],
    /// When the schedule was last seen to change. The earlier times of the new schedule were not missed.
    pub rescheduled: Option<Timestamp>,
    pub now: Timestamp,
}

#[derive(Default)]
pub struct Plan {
    /// Without the effects of `run`.
    pub status: CronJobStatus,
    pub events: Vec<(EventKind, &'static str, String)>,
    pub run: Option<Run>,
    /// The finished Jobs above the history limits.
    pub expired: Vec<Arc<Job>>,
    pub wake_at: Option<Timestamp>,
}

/// A Job that is due.
pub struct Run {
    pub time: Timestamp,
    pub job: Job,
    /// The Jobs to delete first.
    pub replaces: Vec<Arc<Job>>,
}

/// Why no Job can start. The CronJob gets it as a warning.
#[derive(Debug, thiserror::Error)]
enum ScheduleError {
    #[error("invalid timeZone: {0:?}")]
    UnknownTimeZone(String),
    #[error("unparseable schedule: {schedule:?} : {parser_message}")]
    Unparseable { schedule: String, parser_message: String },
    #[error("invalid schedule: {schedule} : it matches no date")]
    NeverMatches { schedule: String },
    #[error("Missed scheduled time to start a job: {}", .0.strftime("%a, %d %b %Y %T %z"))]
    MissedDeadline(Timestamp),
}

impl ScheduleError {
    fn event_reason(&self) -> &'static str {
        match self {
            Self::UnknownTimeZone(_) => "UnknownTimeZone",
            Self::Unparseable { .. } => "UnparseableSchedule",
            Self::NeverMatches { .. } => "InvalidSchedule",
            Self::MissedDeadline(_) => "MissSchedule",
        }
    }
}

pub fn plan(observed: &Observed) -> Plan {
    let Observed { cron: cron @ CronJob { spec, .. }, jobs, .. } = observed;
    let mut plan = Plan { status: cron.status.clone().unwrap_or_default(), ..Plan::default() };
    let active = plan.follow_jobs(observed);
    plan.list_active(jobs, &active);
    if is_deleting(&cron.metadata) {
        return plan;
    }
    plan.expired.extend(above_limit(jobs, COMPLETE, spec.successful_jobs_history_limit));
    plan.expired.extend(above_limit(jobs, FAILED, spec.failed_jobs_history_limit));
    if spec.suspend == Some(true) {
        return plan;
    }
    match plan.due_time(observed) {
        Ok(Some(time)) => plan.start(cron, &time, active),
        Ok(None) => {}
        Err(error) => plan.events.push((Warning, error.event_reason(), error.to_string())),
    }
    plan
}

impl Plan {
    /// Updates the times in the status. Returns the active Jobs.
    fn follow_jobs(&mut self, Observed { cron, jobs, now, .. }: &Observed) -> Vec<Arc<Job>> {
        let listed: HashSet<&str> = self.status.active.iter().flatten().filter_map(|job| job.uid.as_deref()).collect();
        let recorded = self.status.last_schedule_time.clone();
        let mut active = Vec::new();
        for job in *jobs {
            let name = name(&job.metadata);
            let scheduled = scheduled_time(cron, job).filter(|time| time <= now).map(Time);
            // The controller may have stopped between creating a Job and listing it.
            let is_listed = listed.contains(uid(&job.metadata)) || scheduled > recorded;
            match terminal_condition(job) {
                Some(end) if is_listed => {
                    self.events.push((Normal, "SawCompletedJob", format!("Saw completed job: {name}, condition: {}", end.type_)));
                }
                None if is_listed => active.push(job.clone()),
                None if scheduled.is_none() => {
                    let message = format!("Saw a job that the controller did not create or forgot: {name}");
                    self.events.push((Warning, "UnexpectedJob", message));
                }
                _ => {}
            }
            let completed = job.status.as_ref().and_then(|status| status.completion_time.clone());
            self.status.last_successful_time = self.status.last_successful_time.take().max(completed);
            self.status.last_schedule_time = self.status.last_schedule_time.take().max(scheduled);
        }
        active
    }

    fn list_active(&mut self, jobs: &[Arc<Job>], active: &[Arc<Job>]) {
        let existing: HashSet<_> = jobs.iter().map(|job| &job.metadata.uid).collect();
        for job in self.status.active.take().into_iter().flatten().filter(|job| !existing.contains(&job.uid)) {
            self.events.push((Normal, "MissingJob", format!("Active job went missing: {}", job.name.unwrap_or_default())));
        }
        self.status.active = (!active.is_empty()).then(|| active.iter().map(|job| job.object_ref(&())).collect());
    }

    /// The latest time that has no Job yet.
    fn due_time(&mut self, observed: &Observed) -> Result<Option<Zoned>, ScheduleError> {
        let Observed { cron: cron @ CronJob { spec, .. }, rescheduled, now, .. } = *observed;
        let last = self.status.last_schedule_time.as_ref().or(cron.metadata.creation_timestamp.as_ref()).map_or(now, |it| it.0);
        let table = timetable(spec, last)?;
        let next = table.next(now).ok_or_else(|| ScheduleError::NeverMatches { schedule: spec.schedule.clone() })?;
        self.wake_at = Some(next);
        let after = last.max(rescheduled.unwrap_or(last));
        let Some(time) = table.latest(after, now) else { return Ok(None) };
        let oldest = spec.starting_deadline_seconds.map_or(after, |seconds| plus_seconds(now, seconds.saturating_neg()));
        if time.as_second() < oldest.as_second() {
            return Err(ScheduleError::MissedDeadline(time));
        }
        let missed = std::iter::successors(table.next(after.max(oldest)), |time| table.next(*time));
        if missed.take_while(|time| *time <= now).nth(MISSED_TIMES_BEFORE_WARNING).is_some() {
            let message = "too many missed start times. Set or decrease .spec.startingDeadlineSeconds or check clock skew";
            self.events.push((Warning, "TooManyMissedTimes", message.to_owned()));
        }
        Ok(Some(time.to_zoned(table.zone)))
    }

    fn start(&mut self, cron: &CronJob, time: &Zoned, active: Vec<Arc<Job>>) {
        // `@every` can match several times in the minute that names a Job.
        if self.status.last_schedule_time.as_ref().is_some_and(|last| job_name(cron, last.0) == job_name(cron, time.timestamp()))
        {
            return;
        }
        let replaces = match cron.spec.concurrency_policy.as_deref() {
            Some("Forbid") if !active.is_empty() => {
                let message = "Not starting job because prior execution is running and concurrency policy is Forbid";
                return self.events.push((Normal, "JobAlreadyActive", message.to_owned()));
            }
            Some("Replace") => active,
            _ => Vec::new(),
        };
        self.run = Some(Run { time: time.timestamp(), job: new_job(cron, time), replaces });
    }
}

/// Without `timeZone` it is UTC, so that it does not matter which master leads.
fn timetable(spec: &CronJobSpec, origin: Timestamp) -> Result<Timetable, ScheduleError> {
    let zone = match &spec.time_zone {
        Some(name) => schedule::time_zone(name).ok_or_else(|| ScheduleError::UnknownTimeZone(name.clone()))?,
        None => TimeZone::UTC,
    };
    let schedule = schedule::parse(&spec.schedule)
        .map_err(|why| ScheduleError::Unparseable { schedule: spec.schedule.clone(), parser_message: why.to_string() })?;
    Ok(Timetable { schedule, zone, origin })
}

fn job_name(cron: &CronJob, time: Timestamp) -> String {
    format!("{}-{}", name(&cron.metadata), time.as_second() / 60)
}

/// `None` for a Job that a user has made, as with `kubectl create job --from`.
fn scheduled_time(cron: &CronJob, job: &Job) -> Option<Timestamp> {
    job.annotations().get(SCHEDULED_TIME)?.parse().ok().filter(|time| job_name(cron, *time) == name(&job.metadata))
}

fn new_job(cron: &CronJob, time: &Zoned) -> Job {
    let ObjectMeta { labels, mut annotations, .. } = cron.spec.job_template.metadata.clone().unwrap_or_default();
    let format = if time.offset().is_zero() { "%FT%TZ" } else { "%FT%T%:z" };
    annotations.get_or_insert_default().insert(SCHEDULED_TIME.to_owned(), time.strftime(format).to_string());
    let name = Some(job_name(cron, time.timestamp()));
    let owner_references = Some(vec![controller_reference(cron)]);
    let metadata = ObjectMeta { name, labels, annotations, owner_references, ..ObjectMeta::default() };
    Job { metadata, spec: cron.spec.job_template.spec.clone(), status: None }
}

/// The oldest Jobs that have ended with this condition.
fn above_limit(jobs: &[Arc<Job>], condition: &str, limit: Option<i32>) -> Vec<Arc<Job>> {
    let mut jobs = jobs.to_vec();
    jobs.retain(|job| !is_deleting(&job.metadata) && terminal_condition(job).is_some_and(|end| end.type_ == condition));
    jobs.sort_by_key(|job| job.status.as_ref().and_then(|status| status.start_time.as_ref()).map_or(Timestamp::MAX, |it| it.0));
    jobs.truncate(jobs.len().saturating_sub(limit.and_then(|limit| limit.try_into().ok()).unwrap_or(usize::MAX)));
    jobs
}
