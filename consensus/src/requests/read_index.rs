//! The leader's side of linearizable reads: its committed index, once a quorum has confirmed that no later leader can have been
//! elected (ReadIndex, dissertation section 6.4).
//!
//! openraft has such a check, too. It (0.10.0-alpha.37) may take a late answer to an earlier append for the answer to a newer
//! request, and then a deposed leader passes it. Here, every request has its own answer.

use std::{
    collections::{BTreeSet, HashMap},
    sync::Arc,
    time::Duration,
};

use openraft::ServerState;
use parking_lot::Mutex;
use tokio::sync::{Semaphore, mpsc};
use trireme_primitives::member::MemberId;
use trireme_storage::planted_bug;

use crate::{
    context::MemberContext,
    group_rules::is_quorum,
    member::Member,
    raft::{
        types::{StoredMembership, term_of},
        wire::proto::{Reader, VotedTermRequest},
    },
    requests::shared_call::SharedCall,
    transport::Lane,
};

/// How many requests to one member may wait for an answer. Confirmations skip a member that has reached the limit.
const MAX_OPEN_REQUESTS: usize = 8;

/// The read index of this member, if it leads. Callers share the confirmation.
#[derive(Clone)]
pub struct OwnReadIndex {
    pub shared: SharedCall<Result<u64, String>>,
    pub confirmer: ReadIndexConfirmer,
}

impl OwnReadIndex {
    /// The read index, if this member leads and a quorum confirms that now.
    ///
    /// # Errors
    /// Why this member has none.
    pub async fn get(&self) -> Result<u64, String> {
        self.shared.result().await.unwrap_or_else(|| Err("this member shuts down".to_owned()))
    }

    /// The read index for another member. Its request counts as its confirmation, so in a group of three nobody else is asked.
    ///
    /// # Errors
    /// Why this member has none.
    pub async fn get_for(&self, reader: Option<Reader>) -> Result<u64, String> {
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
    answer_timeout: Duration,
    open_requests: Arc<Mutex<HashMap<MemberId, Arc<Semaphore>>>>,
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
        // A member with another folder has forgotten its votes.
        membership.get_node(&id).is_some_and(|member| member.folder == Some(reader.folder))
            && reader.voted_term <= self.term
            && is_quorum(membership.get_joint_config(), &BTreeSet::from([leader, id]))
    }
}

impl ReadIndexConfirmer {
    pub fn new(context: MemberContext, answer_timeout: Duration) -> Self {
        Self { context, answer_timeout, open_requests: Arc::default() }
    }

    /// An index that covers every write that any leader acknowledged before the call.
    ///
    /// # Errors
    /// Why this member cannot know it.
    pub async fn read_index(self) -> Result<u64, String> {
        let leader = self.leader_state().await?;
        self.confirm(&leader).await?;
        Ok(leader.committed)
    }

    async fn leader_state(&self) -> Result<LeaderState, String> {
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
        let leader = leader.await.map_err(|fatal| fatal.to_string())?;
        leader.ok_or_else(|| "this member does not lead, or has not committed an entry of its term yet".to_owned())
    }

    /// Waits until a quorum has answered, after the call, that it has not voted in a later term.
    async fn confirm(&self, leader: &LeaderState) -> Result<(), String> {
        if planted_bug!("read/unconfirmed") {
            return Ok(());
        }
        let membership = leader.membership.membership();
        let voters: BTreeSet<MemberId> = membership.voter_ids().collect();
        let (confirm, mut confirmations) = mpsc::channel(voters.len().max(1));
        for (id, member) in membership.nodes().filter(|(id, _)| **id != self.context.id && voters.contains(*id)) {
            self.ask_voted_term(*id, member, leader.term, confirm.clone());
        }
        drop(confirm);
        let mut confirmed = BTreeSet::from([self.context.id]);
        while !is_quorum(membership.get_joint_config(), &confirmed) {
            let next = confirmations.recv().await;
            confirmed.insert(next.ok_or_else(|| "no quorum confirms that this member leads".to_owned())?);
        }
        Ok(())
    }

    /// Asks one member, in a task that may outlive the confirmation: a quorum may answer before this member does, and a cancelled
    /// call costs its connection more than one that ends.
    fn ask_voted_term(&self, id: MemberId, member: &Member, term: u64, confirm: mpsc::Sender<MemberId>) {
        let open = self.open_requests.lock().entry(id).or_insert_with(|| Arc::new(Semaphore::new(MAX_OPEN_REQUESTS))).clone();
        let Ok(request) = open.try_acquire_owned() else { return };
        let mut client = self.context.channels.client_of(id, member, Lane::Control);
        let timeout = self.answer_timeout;
        tokio::spawn(async move {
            let answer = tokio::time::timeout(timeout, client.voted_term(VotedTermRequest {})).await;
            drop(request);
            if let Ok(Ok(answer)) = answer
                && answer.into_inner().term <= term
            {
                // The confirmation may have its quorum already.
                let _ = confirm.send(id).await;
            }
        });
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use super::*;
    use crate::raft::types::Membership;

    #[test]
    fn a_reader_confirms_the_leader_only_as_a_part_of_a_quorum() {
        let reader = Reader { member: 2, folder: 20, voted_term: 7 };
        let cases: [(&str, &[&[u64]], Reader, bool); 7] = [
            ("two of three", &[&[1, 2, 3]], reader, true),
            ("a later vote", &[&[1, 2, 3]], Reader { voted_term: 8, ..reader }, false),
            ("another folder", &[&[1, 2, 3]], Reader { folder: 21, ..reader }, false),
            ("a learner", &[&[1, 3, 4]], reader, false),
            ("two of five", &[&[1, 2, 3, 4, 5]], reader, false),
            ("half of a joint membership", &[&[1, 2, 3], &[1, 3, 4]], reader, false),
            ("a leader that is no voter", &[&[2, 3, 4]], reader, false),
        ];
        for (case, voters, reader, expected) in cases {
            let members: BTreeMap<_, _> =
                (1..=5).map(|id| (MemberId(id), Member { folder: Some(id * 10), ..Member::default() })).collect();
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
