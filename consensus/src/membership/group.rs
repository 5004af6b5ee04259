//! What the leader knows about its group.

use std::time::Duration;

use openraft::{Instant, type_config::async_runtime::watch::WatchReceiver};
use tokio::{sync::watch, time::timeout};
use trireme_primitives::member::MemberId;

use crate::{
    context::MemberContext,
    error::ConsensusError,
    group_rules::{Group, PROMOTION_LAG},
    leadership::Leadership,
    status::fetch_status,
    transport::Addressee,
};

/// A member that does not answer within this time does not count as alive.
const PROBE_TIMEOUT: Duration = Duration::from_millis(500);
/// How often the leader checks whether a member has caught up.
const PROGRESS_POLL: Duration = Duration::from_millis(10);

/// The group as this member sees it, which must lead.
#[derive(Clone)]
pub struct GroupObserver {
    pub context: MemberContext,
    pub leadership: watch::Receiver<Leadership>,
}

impl GroupObserver {
    pub fn check_leading(&self) -> Result<(), ConsensusError> {
        let is_leading = self.leadership.borrow().leading().is_some();
        if is_leading { Ok(()) } else { Err(ConsensusError::NoLeader("this member is not the leader".to_owned())) }
    }

    /// Whether a change of the voters has taken the first of its two steps, so that both the old and the new voters must agree.
    pub fn is_joint(&self) -> bool {
        self.context.stored_membership().membership().get_joint_config().len() > 1
    }

    /// The voters and learners, and which of them answer and keep up.
    pub async fn observe(&self) -> Result<Group, ConsensusError> {
        self.check_leading()?;
        let membership = self.context.membership();
        let others = membership.nodes().filter(|(id, _)| **id != self.context.id);
        let probes = others.map(|(id, member)| async move {
            let answered = timeout(PROBE_TIMEOUT, fetch_status(&self.context.channels, Addressee::new(*id, member))).await;
            let status = answered.ok()?.ok()?;
            let keeps_up = timeout(PROBE_TIMEOUT, self.wait_caught_up(*id)).await.is_ok();
            Some((*id, status, keeps_up))
        });
        let responses = futures::future::join_all(probes).await;
        // During a change: the voters after it.
        let voters = membership.get_joint_config().last().cloned().unwrap_or_default();
        let mut group = Group { voters, learners: membership.non_write_voter_ids().collect(), ..Group::default() };
        group.alive.insert(self.context.id);
        group.current.insert(self.context.id);
        for (id, status, keeps_up) in responses.into_iter().flatten() {
            group.alive.insert(id);
            if keeps_up {
                group.current.insert(id);
            }
            if status.is_tie_breaker {
                group.tie_breakers.insert(id);
            }
        }
        Ok(group)
    }

    /// Whether `id` has not answered this leader's heartbeats for `duration`. False on a member that does not lead.
    pub fn is_silent(&self, id: MemberId, duration: Duration) -> bool {
        let metrics = self.context.raft.metrics();
        let metrics = metrics.borrow_watched();
        let Some(answered_at) = metrics.heartbeat.as_ref().and_then(|heartbeats| heartbeats.get(&id)) else { return false };
        id != self.context.id && answered_at.as_ref().is_none_or(|at| at.elapsed() >= duration)
    }

    /// Waits until `id` has nearly all of the log. A new leader does not know at once how much a member has.
    async fn wait_caught_up(&self, id: MemberId) {
        while self.entries_behind(id).is_none_or(|behind| behind > PROMOTION_LAG) {
            tokio::time::sleep(PROGRESS_POLL).await;
        }
    }

    /// How many entries the log of `id` lacks, if this leader knows.
    pub fn entries_behind(&self, id: MemberId) -> Option<u64> {
        let metrics = self.context.raft.metrics().borrow_watched().clone();
        let matched = metrics.replication.as_ref()?.get(&id)?.as_ref()?.index;
        Some(metrics.last_log_index.unwrap_or(0).saturating_sub(matched))
    }
}
