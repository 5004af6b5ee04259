//! The kinds that run, scale and protect sets of pods.

mod autoscaler;
mod controller_revision;
mod cron_job;
mod daemon_set;
mod deployment;
mod disruption_budget;
mod job;
mod replica_set;
mod replicas;
mod replication_controller;
pub mod schedule;
mod stateful_set;

pub use self::job::indexes as job_indexes;
use crate::kind::Kind;

pub(super) fn kinds() -> Vec<Kind> {
    vec![
        autoscaler::kind(),
        controller_revision::kind(),
        cron_job::kind(),
        daemon_set::kind(),
        deployment::kind(),
        disruption_budget::kind(),
        job::kind(),
        replica_set::kind(),
        replication_controller::kind(),
        stateful_set::kind(),
    ]
}
