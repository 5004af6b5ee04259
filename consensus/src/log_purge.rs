//! Keeps the log short. openraft takes snapshots by the number of entries. An entry holds one command or thousands, so bytes
//! count, too.

use std::collections::BTreeMap;

use openraft::{errors::Fatal, type_config::async_runtime::watch::WatchReceiver};
use tokio::{
    sync::watch,
    time::{Duration, sleep, timeout},
};
use tokio_util::sync::CancellationToken;
use trireme_primitives::member::MemberId;
use trireme_storage::{log::RaftLog, log_sizes::LogSizes};

use crate::{
    config::Limits,
    raft::{Raft, applied::Applied, log_holds::LogHolds, types::TypeConfig},
};

/// How often the log is measured. It may exceed its limits by what is written in between.
const CHECK_INTERVAL: Duration = Duration::from_millis(100);
/// The same while nothing is applied.
const IDLE_CHECK_INTERVAL: Duration = Duration::from_secs(2);
/// A purge must free more than the kept bytes divided by this.
const MIN_PURGE_DIVISOR: u64 = 4;
/// A purge by the number of entries must delete at least this many, or as many as come between two snapshots if that is less.
const MIN_PURGE_ENTRIES: u64 = 256;
/// For a member that gets a snapshot, the log keeps up to this many times the kept bytes.
const MAX_HELD_FACTOR: u64 = 8;

/// What to do to keep the log short.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
struct PurgePlan {
    /// Take a snapshot, so that the entries up to it may be purged.
    snapshot: bool,
    /// Delete the entries up to and including this index.
    purge: Option<u64>,
}

/// The plan for a log whose entries up to `applied` are applied, and up to `snapshot` are covered by a snapshot.
fn plan(log: &LogSizes, applied: Option<u64>, snapshot: Option<u64>, limits: &Limits) -> PurgePlan {
    let beyond = log.last_beyond(limits.kept_bytes).min(snapshot);
    let freed_bytes = beyond.map_or(0, |index| log.bytes_after(None) - log.bytes_after(Some(index)));
    let by_bytes = if freed_bytes > limits.kept_bytes / MIN_PURGE_DIVISOR { beyond } else { None };
    let min_entries = limits.snapshot_entries.clamp(1, MIN_PURGE_ENTRIES);
    let by_entries = snapshot.and_then(|newest| newest.checked_sub(limits.kept_entries));
    let by_entries = by_entries.filter(|index| log.count_through(*index) >= min_entries);
    PurgePlan {
        snapshot: log.bytes_after(snapshot).saturating_sub(log.bytes_after(applied)) >= limits.snapshot_bytes,
        purge: by_bytes.max(by_entries),
    }
}

/// Takes snapshots and purges the log.
#[derive(Clone)]
pub struct LogPurger {
    pub raft: Raft,
    pub log: RaftLog,
    pub holds: LogHolds,
    pub applied: watch::Receiver<Applied>,
    pub limits: Limits,
}

impl LogPurger {
    /// Keeps the log within its limits until `shutdown`.
    pub async fn run(self, shutdown: CancellationToken) {
        let mut applied = self.applied.clone();
        loop {
            let purger = self.clone();
            let plan = trireme_system::spawn_blocking(move || purger.plan()).await.unwrap_or_default();
            if let Err(error) = self.execute(plan).await {
                // Consensus has stopped, and logs the reason itself.
                tracing::debug!(%error, "log purging stopped");
                return;
            }
            let next_check = async {
                // A snapshot allows a purge, which is planned by the next check.
                if !plan.snapshot {
                    let _changed_or_late = timeout(IDLE_CHECK_INTERVAL, applied.changed()).await;
                }
                sleep(CHECK_INTERVAL).await;
            };
            if shutdown.run_until_cancelled(next_check).await.is_none() {
                return;
            }
        }
    }

    /// Blocks while the log is written.
    fn plan(&self) -> PurgePlan {
        let snapshot = self.snapshot_index();
        let applied = self.applied.borrow().last_index();
        let max_held_bytes = self.limits.kept_bytes.saturating_mul(MAX_HELD_FACTOR);
        let (plan, too_old) =
            self.log.measure(|sizes| (plan(sizes, applied, snapshot, &self.limits), sizes.last_beyond(max_held_bytes)));
        PurgePlan { purge: plan.purge.map(|wanted| self.holds.limit(wanted, too_old, &self.matched())), ..plan }
    }

    /// The newest entry of each member, if this one leads.
    fn matched(&self) -> BTreeMap<MemberId, Option<u64>> {
        let metrics = self.raft.metrics();
        let metrics = metrics.borrow_watched();
        metrics.replication.iter().flatten().map(|(member, matched)| (*member, matched.map(|id| id.index))).collect()
    }

    /// Takes a snapshot, and purges every entry that the previous one covers.
    pub async fn purge_all(&self) -> Result<(), Fatal<TypeConfig>> {
        self.execute(PurgePlan { snapshot: true, purge: self.snapshot_index() }).await
    }

    /// The newest entry that a snapshot holds.
    fn snapshot_index(&self) -> Option<u64> {
        self.raft.metrics().borrow_watched().snapshot.map(|id| id.index)
    }

    async fn execute(&self, plan: PurgePlan) -> Result<(), Fatal<TypeConfig>> {
        if plan.snapshot {
            self.raft.trigger().snapshot().await?;
        }
        if let Some(index) = plan.purge {
            self.raft.trigger().purge_log(index).await?;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use bytes::Bytes;
    use trireme_storage::{engine::memory::MemoryEngine, log::LogRecord};

    use super::*;

    #[test]
    fn a_log_is_purged_by_the_number_of_its_entries() {
        let log = RaftLog::open(Arc::new(MemoryEngine::new())).unwrap();
        let limits = Limits { snapshot_entries: 4, kept_entries: 2, ..Limits::default() };
        log.append(&(1..10).map(|index| LogRecord { index, record: Bytes::new() }).collect::<Vec<_>>()).unwrap();
        let purge = |snapshot| log.measure(|sizes| plan(sizes, Some(9), snapshot, &limits)).purge;
        assert_eq!([None, Some(1), Some(5), Some(6), Some(9)].map(purge), [None, None, None, Some(4), Some(7)]);
        log.purge_through(4, Bytes::new()).unwrap();
        assert_eq!(log.measure(|sizes| plan(sizes, Some(9), Some(9), &limits)).purge, None);
    }

    #[test]
    fn a_log_is_snapshotted_and_purged_by_its_bytes() {
        let log = RaftLog::open(Arc::new(MemoryEngine::new())).unwrap();
        let limits = Limits { snapshot_bytes: 300, kept_bytes: 200, ..Limits::default() };
        let expected = |snapshot, purge| PurgePlan { snapshot, purge };
        let plan = |log: &RaftLog, applied, snapshot, limits: &_| log.measure(|sizes| plan(sizes, applied, snapshot, limits));
        assert_eq!(plan(&log, None, None, &limits), expected(false, None));
        let record = |index| LogRecord { index, record: Bytes::from(vec![0; 100]) };
        log.append(&[record(1), record(2)]).unwrap();
        assert_eq!(plan(&log, Some(2), None, &limits), expected(false, None));
        log.append(&[record(3)]).unwrap();
        assert_eq!(plan(&log, Some(3), None, &limits), expected(true, None), "an entry that no snapshot holds is kept");
        assert_eq!(plan(&log, Some(2), None, &limits), expected(false, None), "a snapshot holds only what is applied");
        assert_eq!(plan(&log, Some(3), Some(2), &limits), expected(false, Some(1)), "two entries are kept");
        log.append(&[record(4), record(5), record(6)]).unwrap();
        assert_eq!(plan(&log, Some(6), Some(2), &limits), expected(true, Some(2)), "entries after the snapshot are kept");
        log.purge_through(4, Bytes::new()).unwrap();
        assert_eq!(plan(&log, Some(6), Some(6), &limits), expected(false, None));
    }
}
