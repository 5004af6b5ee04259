//! Takes a member out of service whose data have diverged from the group's.

use std::sync::Arc;

use openraft::{ServerState, type_config::async_runtime::watch::WatchReceiver};
use tokio_util::sync::CancellationToken;

use crate::{context::MemberContext, health::corruption::alarm::CorruptionRecord, membership::transfer::LeadershipTransfer};

/// Isolates this member if its data have diverged.
#[derive(Clone)]
pub struct Isolation {
    pub context: MemberContext,
    pub corruption: Arc<CorruptionRecord>,
    pub transfer: LeadershipTransfer,
}

impl Isolation {
    /// Records a divergence, and hands the leadership over. This member never serves again.
    pub async fn stop_serving(&self, reason: &str, shutdown: &CancellationToken) {
        if self.corruption.divergence().is_some() {
            return;
        }
        self.corruption.record_divergence(reason);
        self.disable_elections_if_diverged();
        self.transfer.leave_leadership().await;
        // If no member could take over, this leader sends no heartbeats until another one is elected.
        let raft = &self.context.raft;
        let mut server = raft.server_metrics();
        while server.borrow_and_update().state == ServerState::Leader {
            raft.runtime_config().heartbeat(false);
            tokio::select! {
                () = shutdown.cancelled() => return,
                changed = server.changed() => if changed.is_err() { return },
            }
        }
        raft.runtime_config().heartbeat(true);
    }

    /// Keeps a diverged member from being elected, ends its watches, and logs how to replace it.
    pub fn disable_elections_if_diverged(&self) {
        let Some(reason) = self.corruption.divergence() else { return };
        tracing::error!(
            reason,
            "the data of this member have diverged from the group's: it does not serve. Replace it: remove member {} \
             (`trireme member remove` with this cluster's --data-dir or --endpoints), \
             and add a new one with an empty data directory",
            self.context.id
        );
        self.context.raft.runtime_config().elect(false);
        self.context.state_machine.end_watches();
    }
}
