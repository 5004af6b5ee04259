//! Snapshots that masters save by themselves.
//!
//! The names of the saved ones say when the next is due, so neither a restart nor an election changes the schedule.

mod bucket;
mod location;
mod names;
mod occasional;
mod source;

use std::{
    path::PathBuf,
    sync::{Arc, atomic::AtomicI64},
    time::Duration,
};

use anyhow::Result;
use jiff::{SignedDuration, Timestamp};
use prometheus_client::{
    metrics::{counter::Counter, gauge::Gauge},
    registry::Registry,
};
use tokio::time::sleep;
use tracing::{error, info};
use trireme_admin::snapshot::export;
use trireme_consensus::Consensus;
use trireme_primitives::clock::{Clock, SystemClock};
use trireme_storage::store::Store;

use self::names::Saved;
pub use self::{bucket::S3Settings, location::SnapshotLocation};
pub(crate) use self::{
    names::Occasion,
    occasional::{own_files, save_from_cluster, save_state},
    source::Sources,
};
use crate::joining::succession;

/// The longest pause after a failure, and between two looks at who leads.
const RETRY_PAUSE: Duration = Duration::from_secs(30);
/// The longest pause between two lists of the saved snapshots.
const MAX_PAUSE: Duration = Duration::from_secs(600);
/// The pause while the group has no leader yet.
const ELECTION_PAUSE: Duration = Duration::from_secs(1);

#[derive(Clone, Default)]
pub struct Metrics {
    newest_seconds: Gauge<i64, AtomicI64>,
    failures: Counter,
}

impl Metrics {
    pub fn register(&self, registry: &mut Registry) {
        let help = "When the newest scheduled snapshot was taken, as far as this master knows";
        registry.register("trireme_snapshot_newest_timestamp_seconds", help, self.newest_seconds.clone());
        registry.register(
            "trireme_snapshot_failures",
            "Number of failed attempts to take a scheduled snapshot",
            self.failures.clone(),
        );
    }
}

pub struct Schedule {
    pub location: SnapshotLocation,
    pub interval: SignedDuration,
    /// At least 1.
    pub keep: usize,
    pub cluster_id: String,
    /// Whether `trireme recover` may have made this cluster from another, whose snapshots then count for `keep`.
    pub is_managed: bool,
    /// Where a snapshot waits for its upload.
    pub data_dir: PathBuf,
    pub metrics: Metrics,
}

impl Schedule {
    /// Runs until it is dropped. Each master fills its own directory, and only the leader fills a bucket.
    pub async fn run(self, consensus: Arc<Consensus>) {
        let retry_pause = RETRY_PAUSE.min(self.interval.unsigned_abs());
        loop {
            let leadership = consensus.leadership_now();
            let pause = if leadership.leader.is_none() {
                ELECTION_PAUSE
            } else if matches!(self.location, SnapshotLocation::Bucket(_)) && leadership.leading().is_none() {
                retry_pause
            } else {
                self.save_if_due(&consensus).await.unwrap_or_else(|error| {
                    error!("failed to save a scheduled snapshot; retrying: {error:#}");
                    self.metrics.failures.inc();
                    retry_pause
                })
            };
            sleep(pause.min(MAX_PAUSE)).await;
        }
    }

    /// Returns how long it is until the next one.
    async fn save_if_due(&self, consensus: &Arc<Consensus>) -> Result<Duration> {
        let now = SystemClock.now();
        let mut saved = self.own_among(self.location.list().await?, now);
        let mut newest = saved.iter().rfind(|saved| saved.cluster_id == self.cluster_id).map(|saved| saved.taken);
        if newest.is_none_or(|taken| now.duration_since(taken) >= self.interval) {
            // A master that is cut off must not replace good snapshots with copies of an old state.
            consensus.read_barrier().await?;
            let name = Occasion::Scheduled.file_name(&self.cluster_id, now);
            let state = consensus.state_machine().clone();
            self.location.save(&name, &self.data_dir, move |file| export(&state, file, now).map(drop)).await?;
            info!(name, "saved a scheduled snapshot");
            saved.extend(Saved::among([name]));
            newest = Some(now);
        }
        let newest = newest.unwrap_or(now);
        self.metrics.newest_seconds.set(newest.as_second());
        for old in saved.iter().rev().skip(self.keep) {
            self.location.delete(&old.name).await?;
        }
        Ok(Duration::try_from(self.interval - SystemClock.now().duration_since(newest)).unwrap_or_default())
    }

    /// The scheduled snapshots of this cluster, oldest first. One from the future would hold back all later ones.
    fn own_among(&self, names: Vec<String>, now: Timestamp) -> Vec<Saved> {
        let is_own = |id: &str| id == self.cluster_id || (self.is_managed && succession::replaces(&self.cluster_id, id));
        let mut saved = Saved::among(names);
        saved.retain(|saved| saved.occasion == Occasion::Scheduled && is_own(&saved.cluster_id) && saved.taken <= now);
        saved
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn retention_sees_only_the_scheduled_snapshots_of_its_cluster() {
        let schedule = Schedule {
            location: SnapshotLocation::Directory(PathBuf::new()),
            interval: SignedDuration::from_hours(1),
            keep: 1,
            cluster_id: "prod-r5".to_owned(),
            is_managed: true,
            data_dir: PathBuf::new(),
            metrics: Metrics::default(),
        };
        let names = [
            "trireme-prod-r5-20300102T000000Z.snapshot",
            "trireme-prod-20300101T000000Z.snapshot",
            "trireme-prod-20990101T000000Z.snapshot",
            "trireme-prod-2-20300101T000000Z.snapshot",
            "trireme-prod-20300101T000000Z.snapshot.copy",
            "trireme-prod-r6-20300101T000000Z.snapshot",
            "before-upgrade-prod-20300101T000000Z.snapshot",
        ];
        let own = schedule.own_among(names.map(str::to_owned).to_vec(), "2031-01-01T00:00:00Z".parse().unwrap());
        assert_eq!(own.iter().map(|saved| &saved.name).collect::<Vec<_>>(), [names[1], names[0]]);
    }
}
