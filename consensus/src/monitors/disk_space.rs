//! Measures the disks, frees space, and hands the leadership over when the leader's disk is full.

use std::{sync::Arc, time::Duration};

use futures::future::join_all;
use tokio::{sync::watch, time::MissedTickBehavior};
use tokio_util::sync::CancellationToken;
use trireme_primitives::member::MemberId;
use trireme_storage::engine::Space;

use crate::{
    context::MemberContext,
    health::disk_space::{policy::WritePolicy, state::DiskSpace},
    leadership::Leadership,
    log_purge::LogPurger,
    membership::transfer::LeadershipTransfer,
    raft::snapshot::SnapshotReceiver,
    status::fetch_status,
    transport::Addressee,
};

/// How often the disks are measured.
const CHECK_INTERVAL: Duration = Duration::from_millis(500);
/// How long another member may take to answer how much space it has.
const RESPONSE_TIMEOUT: Duration = Duration::from_millis(500);
/// An incomplete snapshot is dropped after this time without a new chunk.
const SNAPSHOT_STALL_TIMEOUT: Duration = Duration::from_secs(60);
/// While the disk is full, the log is purged once in this many checks.
const PURGE_EVERY_CHECKS: u32 = 20;
/// The engine is flushed this many checks after a purge, so that it deletes the old files.
const FLUSH_AFTER_CHECKS: u32 = 4;

/// Watches the disks of this member and, while it leads, those of the other voters.
pub struct DiskSpaceMonitor {
    pub context: MemberContext,
    pub disks: Arc<DiskSpace>,
    pub leadership: watch::Receiver<Leadership>,
    pub transfer: LeadershipTransfer,
    pub log: LogPurger,
    pub snapshots: SnapshotReceiver,
}

impl DiskSpaceMonitor {
    /// Checks the disks until `shutdown`.
    pub async fn run(self, shutdown: CancellationToken) {
        let mut ticks = tokio::time::interval(CHECK_INTERVAL);
        ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        let mut checks_when_full = 0;
        loop {
            tokio::select! {
                () = shutdown.cancelled() => return,
                _ = ticks.tick() => {}
            }
            self.disks.measure().await;
            let snapshots = self.snapshots.clone();
            // Fails only while the runtime stops.
            let _ = trireme_system::spawn_blocking(move || snapshots.drop_stalled(SNAPSHOT_STALL_TIMEOUT)).await;
            if self.disks.space() == Space::Enough {
                checks_when_full = 0;
            } else {
                match checks_when_full % PURGE_EVERY_CHECKS {
                    0 => self.purge_log().await,
                    FLUSH_AFTER_CHECKS if self.disks.space() == Space::Low => self.disks.flush_log().await,
                    _ => {}
                }
                checks_when_full += 1;
            }
            self.update_policy().await;
        }
    }

    async fn purge_log(&self) {
        if let Err(error) = self.log.purge_all().await {
            tracing::warn!(%error, "failed to purge the log of a full disk");
        }
    }

    /// While this member leads: asks the other voters for the space on their disks, and acts on it.
    async fn update_policy(&self) {
        if self.leadership.borrow().leading().is_none() {
            self.disks.set_policy(WritePolicy::Accept);
            return;
        }
        let (voters, others) = self.context.voters_and_others();
        let asked = others.iter().filter(|(id, _)| voters.contains(*id)).map(|(id, member)| async move {
            let fetching = fetch_status(&self.context.channels, Addressee::new(*id, member));
            let answered = tokio::time::timeout(RESPONSE_TIMEOUT, fetching).await;
            (*id, answered.ok().and_then(Result::ok).map(|status| status.space))
        });
        let responses: Vec<(MemberId, Option<Space>)> = join_all(asked).await;
        let spaces: Vec<Option<Space>> = responses.iter().map(|(_, space)| *space).collect();
        let policy = WritePolicy::choose(self.disks.space(), &spaces);
        self.disks.set_policy(policy);
        if policy != WritePolicy::HandOver {
            return;
        }
        for (successor, _) in responses.iter().filter(|(_, space)| *space == Some(Space::Enough)) {
            match self.transfer.transfer_to(*successor).await {
                Ok(()) => return,
                Err(error) => tracing::warn!(%error, peer = %successor, "disk full, but failed to transfer leadership"),
            }
        }
    }
}
