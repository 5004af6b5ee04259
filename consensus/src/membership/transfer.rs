//! Hands the leadership over to another member.
//!
//! openraft gives the successor one election timeout, about 300 ms, to sync its log and win. After that, the old leader stands for
//! election again, so that writes resume. One slow sync is enough for that, so a transfer is repeated.

use std::time::Duration;

use tokio::time::{sleep, timeout};
use tokio_util::sync::CancellationToken;
use trireme_primitives::member::MemberId;
use trireme_storage::fail_point;

use crate::{
    error::ConsensusError,
    group_rules::Group,
    health::corruption::hashes::StateHashes,
    leadership::{Leadership, Role},
    membership::group::GroupObserver,
};

/// How long one attempt waits for the next leader.
const ATTEMPT_TIMEOUT: Duration = Duration::from_secs(2);
/// Writes pause during each attempt, so there are only a few.
const MAX_ATTEMPTS: usize = 3;
/// How often a tie-breaker that leads checks whether a master can take over.
const SUCCESSOR_POLL_INTERVAL: Duration = Duration::from_millis(50);

/// Transfers the leadership of this member.
#[derive(Clone)]
pub struct LeadershipTransfer {
    pub group: GroupObserver,
    pub hashes: StateHashes,
}

impl LeadershipTransfer {
    /// Makes the voter `to` the leader, if it can take over now.
    pub async fn transfer_to(&self, to: MemberId) -> Result<(), ConsensusError> {
        for _ in 0..MAX_ATTEMPTS {
            let group = self.group.observe().await?;
            if to == self.group.context.id {
                return Ok(());
            }
            // A member that cannot take over would leave the group without a leader until the next election.
            group.check_transfer(to, self.group.entries_behind(to))?;
            self.hashes.check_not_corrupt(to).await?;
            match self.attempt(to).await? {
                Some(leader) if leader == to => return Ok(()),
                // After this error, the caller asks the new leader.
                Some(leader) => return Err(ConsensusError::NoLeader(format!("{} was elected instead", self.name_of(leader)))),
                None => {}
            }
        }
        Err(self.not_taken_over(to))
    }

    /// Asks `to` once to take over. Returns the next leader, which may be a third member, or `None` if no other member leads.
    async fn attempt(&self, to: MemberId) -> Result<Option<MemberId>, ConsensusError> {
        tracing::info!(peer = %to, "transferring leadership");
        let mut leadership = self.group.leadership.clone();
        let term = leadership.borrow().term;
        fail_point!("leadership/transfer/before");
        let triggered = self.group.context.raft.trigger().transfer_leader(to).await;
        triggered.map_err(|error| ConsensusError::Stopped(error.to_string()))?;
        fail_point!("leadership/transfer/after");
        let is_decided = |now: &Leadership| now.role == Role::Stopped || (now.term > term && now.leader.is_some());
        let leader = match timeout(ATTEMPT_TIMEOUT, leadership.wait_for(is_decided)).await {
            Ok(Ok(decided)) => decided.leader,
            Ok(Err(_)) | Err(_) => None,
        };
        Ok(leader.filter(|leader| *leader != self.group.context.id))
    }

    fn name_of(&self, id: MemberId) -> String {
        self.group.context.membership().get_node(&id).map_or_else(|| id.to_string(), |member| member.name.clone())
    }

    fn not_taken_over(&self, to: MemberId) -> ConsensusError {
        let name = self.name_of(to);
        ConsensusError::RefusedByLeader(format!("{name} did not take over in time; check its disk and its network"))
    }

    /// If this member leads, hands over to the living voter with the longest log, or to the next one that takes over.
    pub async fn leave_leadership(&self) {
        let Ok(group) = self.group.observe().await else { return };
        if let Err(error) = self.hand_over(&group).await {
            tracing::warn!(%error, "failed to transfer leadership");
        }
    }

    /// For a tie-breaker, until `shutdown`. It must be able to win an election, because it may have entries that the only living
    /// master lacks. It then leads until that master has caught up.
    pub async fn hand_over_whenever_leading(self, shutdown: CancellationToken) {
        let mut leadership = self.group.leadership.clone();
        let work = async {
            while leadership.wait_for(|now| now.leading().is_some()).await.is_ok() {
                if let Ok(mut group) = self.group.observe().await {
                    group.alive.retain(|id| group.current.contains(id));
                    if let Err(error) = self.hand_over(&group).await {
                        tracing::warn!(%error, "failed to transfer leadership from the tie-breaker; retrying");
                    }
                }
                sleep(SUCCESSOR_POLL_INTERVAL).await;
            }
        };
        shutdown.run_until_cancelled(work).await;
    }

    /// Hands over, so that this member can be removed.
    pub async fn step_down_before_removal(&self) -> Result<(), ConsensusError> {
        let group = self.group.observe().await?;
        group.check_remove(self.group.context.id)?;
        self.hand_over(&group).await
    }

    async fn hand_over(&self, group: &Group) -> Result<(), ConsensusError> {
        let own = self.group.context.id;
        let mut others: Vec<MemberId> = group.voters.intersection(&group.alive).copied().collect();
        others.retain(|id| *id != own && !group.tie_breakers.contains(id));
        others.sort_by_key(|id| self.group.entries_behind(*id).unwrap_or(u64::MAX));
        let mut result = Ok(());
        for to in others.into_iter().cycle().take(MAX_ATTEMPTS) {
            if let Err(refusal) = self.hashes.check_not_corrupt(to).await {
                result = Err(refusal);
            } else if self.attempt(to).await?.is_some() {
                return Ok(());
            } else {
                result = Err(self.not_taken_over(to));
            }
        }
        result
    }
}
