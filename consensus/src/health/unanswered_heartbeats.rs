//! Logs that this member does not answer its leader's heartbeats, and what it waits for. Nothing else would show it: the member
//! receives every heartbeat, so it does not stand for election, and it answers none, so it counts for no write.

use std::{
    pin::pin,
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicU32, Ordering},
    },
    time::Duration,
};

use tokio::sync::watch;
use tokio_util::sync::CancellationToken;

use crate::raft::{Raft, applied::Applied, log_writer::WriterState};

/// Warn after this many unanswered heartbeats in a row (a few seconds), then at every doubling.
const WARN_AFTER_HEARTBEATS: u32 = 1 << 6;
/// How long consensus may take to report its state.
const STATUS_TIMEOUT: Duration = Duration::from_secs(2);

/// Counts the heartbeats since the last response. A leader soon stops waiting for the response to each of them.
#[derive(Default)]
struct UnansweredHeartbeats {
    count: AtomicU32,
    warned: AtomicBool,
}

impl UnansweredHeartbeats {
    /// Counts a heartbeat. Returns whether a warning is due.
    fn add(&self) -> bool {
        let before = self.count.fetch_add(1, Ordering::Relaxed);
        before >= WARN_AFTER_HEARTBEATS && before.is_power_of_two()
    }

    fn reset(&self) {
        if self.count.load(Ordering::Relaxed) == 0 {
            return;
        }
        self.count.store(0, Ordering::Relaxed);
        if self.warned.swap(false, Ordering::Relaxed) {
            tracing::info!("this member is responding to its leader again");
        }
    }
}

/// Watches whether this member answers its leader.
pub struct HeartbeatWatchdog {
    heartbeats: UnansweredHeartbeats,
    raft: Raft,
    writer: Arc<WriterState>,
    applied: watch::Receiver<Applied>,
    shutdown: CancellationToken,
}

impl HeartbeatWatchdog {
    pub fn new(
        raft: Raft,
        writer: Arc<WriterState>,
        applied: watch::Receiver<Applied>,
        shutdown: CancellationToken,
    ) -> Arc<Self> {
        Arc::new(Self { heartbeats: UnansweredHeartbeats::default(), raft, writer, applied, shutdown })
    }

    /// Records that a heartbeat has arrived. Call [`Self::record_response`] when it is answered.
    pub fn record_heartbeat(self: &Arc<Self>) {
        if self.heartbeats.add() {
            tokio::spawn(self.clone().log_unanswered_heartbeats());
        }
    }

    /// Records that a heartbeat, or entries, were answered.
    pub fn record_response(&self) {
        self.heartbeats.reset();
    }

    async fn log_unanswered_heartbeats(self: Arc<Self>) {
        let mut status = pin!(self.raft.with_raft_state(|state| {
            tracing::debug!(?state, "state of consensus");
            (state.snapshot_meta.last_log_id.map(|id| id.index), state.log_ids.last().map(|id| id.index))
        }));
        let response = tokio::time::timeout(STATUS_TIMEOUT, &mut status).await;
        if self.heartbeats.count.load(Ordering::Relaxed) == 0 {
            return;
        }
        self.heartbeats.warned.store(true, Ordering::Relaxed);
        let is_writing = self.writer.is_writing();
        let is_out_of_space = self.writer.is_out_of_space();
        match response {
            Ok(Ok((snapshot, last))) => {
                let applied = self.applied.borrow().last_index();
                let is_installing = snapshot > applied;
                tracing::warn!(
                    is_writing,
                    is_out_of_space,
                    is_installing,
                    last,
                    applied,
                    "this member is not responding to its leader: it is waiting for its disk or a snapshot"
                );
            }
            Ok(Err(fatal)) => tracing::warn!(%fatal, "this member is not responding to its leader: consensus has stopped"),
            Err(_) => {
                tracing::warn!(is_writing, is_out_of_space, "this member is not responding to its leader: consensus is blocked");
                // openraft logs an error when the caller does not wait for its response.
                self.shutdown.run_until_cancelled(status).await;
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn warnings_about_unanswered_heartbeats_become_rarer() {
        let heartbeats = UnansweredHeartbeats::default();
        let warnings = |count: u32| (1..=count).filter(|_| heartbeats.add()).count();
        assert_eq!(warnings(64), 0);
        assert_eq!(warnings(1), 1);
        assert_eq!(warnings(1000), 4);
        heartbeats.reset();
        assert_eq!(warnings(64), 0);
    }
}
