//! Changes of the membership and of the leader, requested on any member and made on the leader.

use std::{sync::Arc, time::Duration};

use tokio::time::Instant;
use tokio_util::sync::CancellationToken;
use trireme_primitives::member::MemberId;
use trireme_storage::codec;

use crate::{
    context::MemberContext,
    error::ConsensusError,
    group_rules::Refusal,
    membership::{changes::MembershipChanges, transfer::LeadershipTransfer},
    raft::{
        wire,
        wire::proto::{AdministerRequest, AdministerResponse, administer_request::Action},
    },
    transport::TrafficClass,
};

/// The pause before the leader is asked again.
const RETRY_DELAY: Duration = Duration::from_millis(50);

/// Brings changes to the leader, and makes them if this member leads.
pub struct GroupAdmin {
    pub context: MemberContext,
    pub changes: Arc<MembershipChanges>,
    pub transfer: LeadershipTransfer,
    pub request_timeout: Duration,
    pub shutdown: CancellationToken,
}

impl GroupAdmin {
    /// Asks the leader for a change. Retries until there is a leader that answers.
    pub async fn request(&self, action: Action) -> Result<(), ConsensusError> {
        let deadline = Instant::now() + self.request_timeout;
        let mut may_be_done = false;
        loop {
            let error = match self.request_once(action.clone()).await {
                // An earlier attempt made the change, and its response was lost.
                Err(ConsensusError::Refused(refusal)) if may_be_done && is_already_done(&action, &refusal) => return Ok(()),
                Err(error @ (ConsensusError::NoLeader(_) | ConsensusError::Unreachable(_))) => error,
                result => return result,
            };
            may_be_done |= matches!(error, ConsensusError::Unreachable(_));
            if self.shutdown.is_cancelled() || Instant::now() + RETRY_DELAY >= deadline {
                return Err(ConsensusError::NoLeader(error.to_string()));
            }
            tokio::time::sleep(RETRY_DELAY).await;
        }
    }

    /// Asks the known leader for a change, once.
    pub async fn request_once(&self, action: Action) -> Result<(), ConsensusError> {
        let leader = self.context.leader().ok_or_else(|| ConsensusError::NoLeader("none is known".to_owned()))?;
        if leader.id == self.context.id {
            return self.execute(action).await;
        }
        let mut client = self.context.channels.client(leader.addressee(), TrafficClass::Control);
        let response = client.administer(AdministerRequest { action: Some(action) }).await;
        parse_response(response.map_err(|status| ConsensusError::Unreachable(status.to_string()))?.into_inner())
    }

    /// Makes a change on this member, which must lead.
    pub async fn execute(&self, action: Action) -> Result<(), ConsensusError> {
        match action {
            Action::Join(request) => self.changes.register(request).await,
            Action::TransferLeadership(to) => self.transfer.transfer_to(MemberId(to)).await,
            Action::AddLearner(info) => {
                let lock = self.changes.lock().await?;
                let (id, member) = wire::parse_member(info);
                self.changes.add_learner(lock, id, member).await
            }
            Action::Promote(id) => self.changes.promote(self.changes.lock().await?, MemberId(id)).await,
            Action::Remove(id) if id == self.context.id.0 => {
                let lock = self.changes.lock().await?;
                self.transfer.step_down_before_removal().await?;
                drop(lock);
                Box::pin(self.request(Action::Remove(id))).await
            }
            Action::Remove(id) => self.changes.remove(self.changes.lock().await?, MemberId(id)).await,
            Action::Update(moved) => {
                let lock = self.changes.lock().await?;
                self.changes.update_address(lock, MemberId(moved.node_id), moved.address).await
            }
        }
    }
}

/// The leader's response.
pub fn parse_response(response: AdministerResponse) -> Result<(), ConsensusError> {
    if let Ok(refusal) = codec::decode::<Refusal>(&response.refusal) {
        return Err(refusal.into());
    }
    match (response.refused, response.not_leader) {
        (reason, _) if reason.is_empty() => Ok(()),
        (reason, true) => Err(ConsensusError::NoLeader(reason)),
        (reason, false) => Err(ConsensusError::RefusedByLeader(reason)),
    }
}

/// Whether the refusal means that the change was made before.
fn is_already_done(action: &Action, refusal: &Refusal) -> bool {
    match (action, refusal) {
        (Action::AddLearner(info), Refusal::AlreadyMember(id)) => info.node_id == id.0,
        (Action::Promote(asked), Refusal::AlreadyVoter(id)) | (Action::Remove(asked), Refusal::NotMember(id)) => *asked == id.0,
        _ => false,
    }
}
