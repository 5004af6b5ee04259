//! The leader's side of linearizable reads: its committed index, once a quorum has confirmed that no later leader can have been
//! elected (ReadIndex, dissertation section 6.4).
//!
//! openraft has such a check, too. It (0.10.0-alpha.37) may take a late response to an earlier append for the response to a newer
//! request, and then a deposed leader passes it. Here, every request has its own response.

use std::{collections::BTreeSet, sync::Arc, time::Duration};

use futures::{StreamExt, stream::FuturesUnordered};
use openraft::{ServerState, errors::Fatal};
use trireme_primitives::member::MemberId;
use trireme_storage::planted_bug;

use crate::{
    context::MemberContext,
    group_rules::is_quorum,
    member::Member,
    raft::{
        types::{StoredMembership, TypeConfig, term_of},
        wire::proto::{Reader, VotedTermRequest},
    },
    requests::shared_call::SharedCall,
    transport::{Addressee, questions::Questions},
};

/// Why a member has no read index. The read is tried again until its timeout.
#[derive(Clone, Debug, thiserror::Error)]
pub enum ReadIndexError {
    #[error("no leader is known")]
    NoLeader,
    #[error("this member is not the leader, or has not committed an entry of its term yet")]
    NotLeader,
    #[error("the leader has changed")]
    LeaderChanged,
    #[error("no quorum confirmed that this member is the leader")]
    NoQuorum,
    #[error("the leader did not respond in time")]
    TimedOut,
    /// With the leader's own error, as it has sent it.
    #[error("{0}")]
    RefusedByLeader(String),
    #[error("the leader's response is empty")]
    EmptyResponse,
    #[error(transparent)]
    Transport(Box<tonic::Status>),
    #[error(transparent)]
    RaftStopped(Box<Fatal<TypeConfig>>),
    #[error("this member is shutting down")]
    ShuttingDown,
}

/// The read index of this member, if it leads. Callers share the confirmation.
#[derive(Clone)]
pub struct OwnReadIndex {
    pub shared: SharedCall<Result<u64, ReadIndexError>>,
    pub confirmer: ReadIndexConfirmer,
}

impl OwnReadIndex {
    /// The read index, if this member leads and a quorum confirms that now.
    pub async fn get(&self) -> Result<u64, ReadIndexError> {
        self.shared.result().await.unwrap_or(Err(ReadIndexError::ShuttingDown))
    }

    /// The read index for another member. Its request counts as its confirmation, so in a group of three nobody else is asked.
    pub async fn get_for(&self, reader: Option<Reader>) -> Result<u64, ReadIndexError> {
        let leader = self.confirmer.leader_state().await?;
        if reader.is_some_and(|reader| leader.has_quorum_with(self.confirmer.context.id, reader)) {
            return Ok(leader.committed);
        }
        self.get().await
    }
}

/// Asks the voters on behalf of this member, when it leads.
#[derive(Clone)]
pub struct ReadIndexConfirmer {
    context: MemberContext,
    response_timeout: Duration,
    voted_terms: Questions<VotedTermRequest>,
}

/// What a leader knows at one moment.
struct LeaderState {
    term: u64,
    committed: u64,
    membership: Arc<StoredMembership>,
}

impl LeaderState {
    /// Whether the leader and the reader are a quorum that had not voted in a later term when the reads began.
    fn has_quorum_with(&self, leader: MemberId, reader: Reader) -> bool {
        let membership = self.membership.membership();
        let id = MemberId(reader.member);
        // A member with another directory has forgotten its votes.
        membership.get_node(&id).is_some_and(|member| member.dir == Some(reader.dir))
            && reader.voted_term <= self.term
            && is_quorum(membership.get_joint_config(), &BTreeSet::from([leader, id]))
    }
}

impl ReadIndexConfirmer {
    pub fn new(context: MemberContext, response_timeout: Duration) -> Self {
        Self { voted_terms: Questions::new(context.channels.clone()), context, response_timeout }
    }

    /// An index that covers every write that any leader acknowledged before the call.
    pub async fn read_index(self) -> Result<u64, ReadIndexError> {
        let leader = self.leader_state().await?;
        tokio::time::timeout(self.response_timeout, self.confirm(&leader)).await.map_err(|_| ReadIndexError::NoQuorum)??;
        Ok(leader.committed)
    }

    async fn leader_state(&self) -> Result<LeaderState, ReadIndexError> {
        let own = self.context.id;
        let leader = self.context.raft.with_raft_state(move |state| {
            let vote = state.vote_ref();
            let committed = state.cluster_committed()?;
            let term = vote.leader_id().term;
            let is_leader = state.server_state == ServerState::Leader && vote.is_committed() && vote.leader_id().voted_for == own;
            // A new leader learns what earlier terms have committed only when it commits the first entry of its own term.
            let membership = state.membership_state.effective().clone();
            (is_leader && term_of(committed) == term).then_some(LeaderState { term, committed: committed.index, membership })
        });
        let leader = leader.await.map_err(|fatal| ReadIndexError::RaftStopped(fatal.into()))?;
        leader.ok_or(ReadIndexError::NotLeader)
    }

    /// Waits until a quorum has answered, after the call, that it has not voted in a later term.
    async fn confirm(&self, leader: &LeaderState) -> Result<(), ReadIndexError> {
        if planted_bug!("read/unconfirmed") {
            return Ok(());
        }
        let membership = leader.membership.membership();
        let voters: BTreeSet<MemberId> = membership.voter_ids().collect();
        let others = membership.nodes().filter(|(id, _)| **id != self.context.id && voters.contains(*id));
        let mut responses: FuturesUnordered<_> = others.map(|(id, member)| self.confirmation(*id, member, leader.term)).collect();
        let mut confirmed = BTreeSet::from([self.context.id]);
        while !is_quorum(membership.get_joint_config(), &confirmed) {
            confirmed.extend(responses.next().await.ok_or(ReadIndexError::NoQuorum)?);
        }
        Ok(())
    }

    /// Returns the member's id if it answers that it has not voted in a term after `term`.
    async fn confirmation(&self, id: MemberId, member: &Member, term: u64) -> Option<MemberId> {
        let response = self.voted_terms.ask(Addressee::new(id, member), VotedTermRequest {}).await.ok()?;
        (response.term <= term).then_some(id)
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use super::*;
    use crate::raft::types::Membership;

    #[test]
    fn a_reader_confirms_the_leader_only_as_a_part_of_a_quorum() {
        let reader = Reader { member: 2, dir: 20, voted_term: 7 };
        let cases: [(&str, &[&[u64]], Reader, bool); 7] = [
            ("two of three", &[&[1, 2, 3]], reader, true),
            ("a later vote", &[&[1, 2, 3]], Reader { voted_term: 8, ..reader }, false),
            ("another directory", &[&[1, 2, 3]], Reader { dir: 21, ..reader }, false),
            ("a learner", &[&[1, 3, 4]], reader, false),
            ("two of five", &[&[1, 2, 3, 4, 5]], reader, false),
            ("half of a joint membership", &[&[1, 2, 3], &[1, 3, 4]], reader, false),
            ("a leader that is no voter", &[&[2, 3, 4]], reader, false),
        ];
        for (case, voters, reader, expected) in cases {
            let members: BTreeMap<_, _> =
                (1..=5).map(|id| (MemberId(id), Member { dir: Some(id * 10), ..Member::default() })).collect();
            let voters = voters.iter().map(|ids| ids.iter().copied().map(MemberId).collect()).collect();
            let membership = Arc::new(StoredMembership::new(None, Membership::new(voters, members).unwrap()));
            assert_eq!(
                LeaderState { term: 7, committed: 1, membership }.has_quorum_with(MemberId(1), reader),
                expected,
                "{case}"
            );
        }
    }
}
