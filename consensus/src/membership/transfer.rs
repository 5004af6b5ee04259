//! Hands the leadership over to another member.

use std::time::Duration;

use openraft::type_config::async_runtime::watch::WatchReceiver;
use trireme_primitives::member::MemberId;
use trireme_storage::fail_point;

use crate::{
    error::ConsensusError, group_rules::Group, health::corruption::hashes::StateHashes, membership::group::GroupObserver,
};

/// How long a transfer may take.
const TRANSFER_TIMEOUT: Duration = Duration::from_secs(2);
/// How many members a leaving leader asks to take over, one after the other.
const MAX_SUCCESSORS: usize = 2;

/// Transfers the leadership of this member.
#[derive(Clone)]
pub struct LeadershipTransfer {
    pub group: GroupObserver,
    pub hashes: StateHashes,
}

impl LeadershipTransfer {
    /// Makes the voter `to` the leader, if it can take over now.
    pub async fn transfer_to(&self, to: MemberId) -> Result<(), ConsensusError> {
        let group = self.group.observe().await?;
        if to == self.group.context.id {
            return Ok(());
        }
        // A member that cannot take over would leave the group without a leader until the next election.
        group.check_transfer(to, self.group.entries_behind(to))?;
        self.hashes.check_not_corrupt(to).await?;
        self.transfer(to).await
    }

    async fn transfer(&self, to: MemberId) -> Result<(), ConsensusError> {
        tracing::info!(peer = %to, "transferring leadership");
        let raft = &self.group.context.raft;
        let mut server = raft.server_metrics();
        fail_point!("leadership/transfer/before");
        raft.trigger().transfer_leader(to).await.map_err(|error| ConsensusError::Stopped(error.to_string()))?;
        fail_point!("leadership/transfer/after");
        let moved = async {
            while server.borrow_and_update().current_leader.is_none_or(|leader| leader == self.group.context.id) {
                if server.changed().await.is_err() {
                    break;
                }
            }
        };
        tokio::time::timeout(TRANSFER_TIMEOUT, moved)
            .await
            .map_err(|_| ConsensusError::RefusedByLeader(format!("{to} did not take over within {TRANSFER_TIMEOUT:?}")))
    }

    /// If this member leads, hands over to the living voter with the longest log, or to the next one that takes over.
    pub async fn leave_leadership(&self) {
        let Ok(group) = self.group.observe().await else { return };
        if let Err(error) = self.hand_over(&group).await {
            tracing::warn!(%error, "failed to hand the leadership over");
        }
    }

    /// Hands over, so that this member can be removed.
    pub async fn step_down_before_removal(&self) -> Result<(), ConsensusError> {
        let group = self.group.observe().await?;
        group.check_remove(self.group.context.id)?;
        self.hand_over(&group).await
    }

    async fn hand_over(&self, group: &Group) -> Result<(), ConsensusError> {
        let own = self.group.context.id;
        let mut others: Vec<MemberId> = group.voters.intersection(&group.alive).copied().filter(|id| *id != own).collect();
        others.sort_by_key(|id| self.group.entries_behind(*id).unwrap_or(u64::MAX));
        let mut result = Ok(());
        for to in others.into_iter().take(MAX_SUCCESSORS) {
            result = match self.hashes.check_not_corrupt(to).await {
                Ok(()) => self.transfer(to).await,
                refused => refused,
            };
            if result.is_ok() {
                break;
            }
        }
        result
    }
}
