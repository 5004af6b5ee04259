//! The kinds that run, scale and protect sets of pods.

mod controller_revision;
mod deployment;
mod replica_set;
mod replicas;
mod replication_controller;

use crate::kind::Kind;

pub(super) fn kinds() -> Vec<Kind> {
    vec![controller_revision::kind(), deployment::kind(), replica_set::kind(), replication_controller::kind()]
}
