//! The types that openraft is instantiated with.

use std::fmt;

use bytes::Bytes;
use openraft::type_config::alias;
use serde::{Deserialize, Serialize};
use trireme_primitives::member::MemberId;
use trireme_storage::command::CommandResult;

use crate::member::Member;

/// The commands of one log entry, each already encoded.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Proposal {
    pub commands: Vec<Bytes>,
}

impl fmt::Display for Proposal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} commands", self.commands.len())
    }
}

/// The state machine's responses to the commands of one entry, in the same order.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Responses {
    pub results: Vec<CommandResult>,
}

openraft::declare_raft_types!(
    /// openraft as Trireme uses it: standard leader ids (one leader a term), tokio.
    pub TypeConfig:
        D = Proposal,
        R = Responses,
        NodeId = MemberId,
        Node = Member,
        Term = u64,
        LeaderId = openraft::impls::leader_id_std::LeaderId<u64, MemberId>,
);

pub type Entry = alias::EntryOf<TypeConfig>;
pub type LogId = alias::LogIdOf<TypeConfig>;
pub type Vote = alias::VoteOf<TypeConfig>;
pub type Payload = alias::EntryPayloadOf<TypeConfig>;
pub type Membership = openraft::Membership<MemberId, Member>;
pub type StoredMembership = alias::StoredMembershipOf<TypeConfig>;
pub type SnapshotMeta = alias::SnapshotMetaOf<TypeConfig>;
pub type CommittedLeaderId = alias::CommittedLeaderIdOf<TypeConfig>;
pub type LeaderId = alias::LeaderIdOf<TypeConfig>;

/// The id of the entry at `index` that the leader of `term` made.
pub fn log_id(term: u64, index: u64) -> LogId {
    LogId::new(CommittedLeaderId::new(term), index)
}

/// The term of a log id.
pub fn term_of(id: &LogId) -> u64 {
    id.leader_id.term
}
