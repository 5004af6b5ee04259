//! The kinds that run, scale and protect sets of pods.

mod controller_revision;
mod cron_job;
mod daemon_set;
mod deployment;
mod job;
mod replica_set;
mod replicas;
mod replication_controller;
mod schedule;
mod stateful_set;

use crate::kind::Kind;

pub(super) fn kinds() -> Vec<Kind> {
    vec![
        controller_revision::kind(),
        cron_job::kind(),
        daemon_set::kind(),
        deployment::kind(),
        job::kind(),
        replica_set::kind(),
        replication_controller::kind(),
        stateful_set::kind(),
    ]
}
