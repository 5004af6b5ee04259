//! The status of one member, as others and people see it.

use serde::{Serialize, Serializer};
use trireme_primitives::member::MemberId;
use trireme_storage::{
    engine::Space,
    model::{Revision, Term},
};

use crate::{
    error::ConsensusError,
    leadership::Role,
    member::{DirIds, Member},
    raft::wire::{
        self,
        proto::{self, StatusRequest},
    },
    transport::{Addressee, Channels, TrafficClass},
};

/// The status of one member, as it reports it.
#[derive(Clone, Debug, Serialize)]
pub struct MemberStatus {
    #[serde(rename = "node_id", serialize_with = "as_number")]
    pub member_id: MemberId,
    pub name: String,
    pub zone: String,
    pub role: Role,
    pub term: Term,
    #[serde(serialize_with = "as_optional_number")]
    pub leader: Option<MemberId>,
    /// The index of the last entry in the log.
    pub last_log: Option<u64>,
    /// The last entry that is known to be committed.
    pub committed: Option<u64>,
    pub applied: Option<u64>,
    /// The last entry that a snapshot holds.
    pub snapshot: Option<u64>,
    pub revision: Revision,
    /// The rolling hash of the state at a revision: equal on every member that has applied that revision.
    pub hash: (Revision, u64),
    pub members: Vec<GroupMember>,
    /// The URLs at which clients reach the member.
    pub client_urls: Vec<String>,
    /// Whether the member only votes, and serves no clients.
    pub is_tie_breaker: bool,
    /// Whether the member's disk is full.
    pub no_space: bool,
    /// Why the member's data differ, or may differ, from those of the others.
    pub corrupt: Option<String>,
    /// Whether the member has stopped serving for that reason.
    pub diverged: bool,
    /// The space on the member's disks.
    #[serde(skip)]
    pub space: Space,
    /// The size limit that the member is configured with. Members of older releases have none.
    #[serde(skip)]
    pub own_size_limit_bytes: Option<u64>,
    /// Whether the member refuses writes that grow the store.
    #[serde(skip)]
    pub is_at_size_limit: bool,
    /// The data directories by which the members of a new group know each other.
    #[serde(skip)]
    pub dirs: DirIds,
    /// The initial list with which the member was started; empty if it joined later.
    #[serde(skip)]
    pub initial_members: String,
}

/// One member, as the membership describes it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct GroupMember {
    #[serde(rename = "node_id", serialize_with = "as_number")]
    pub member_id: MemberId,
    #[serde(flatten)]
    pub member: Member,
    /// Whether it votes. Otherwise it is a learner.
    pub voter: bool,
    /// The last entry of its log that is known to match the leader's. Only the leader knows.
    pub matched: Option<u64>,
}

/// Ids are numbers in the JSON of the status, although people write them in hexadecimal elsewhere.
fn as_number<S: Serializer>(id: &MemberId, serializer: S) -> Result<S::Ok, S::Error> {
    serializer.serialize_u64(id.0)
}

fn as_optional_number<S: Serializer>(id: &Option<MemberId>, serializer: S) -> Result<S::Ok, S::Error> {
    id.map(|id| id.0).serialize(serializer)
}

/// Asks another member for its status.
pub async fn fetch_status(channels: &Channels, member: Addressee<'_>) -> Result<MemberStatus, ConsensusError> {
    let mut client = channels.client(member, TrafficClass::Control);
    let response = client.status(StatusRequest {}).await;
    Ok(response.map_err(|status| ConsensusError::Unreachable(status.to_string()))?.into_inner().into())
}

impl From<&MemberStatus> for proto::StatusResponse {
    fn from(status: &MemberStatus) -> Self {
        let members = status.members.iter();
        let known = status.dirs.known.iter();
        Self {
            node_id: status.member_id.0,
            name: status.name.clone(),
            zone: status.zone.clone(),
            role: status.role.as_str().to_owned(),
            term: status.term.0,
            leader: status.leader.map(|leader| leader.0),
            last_log: status.last_log,
            committed: status.committed,
            applied: status.applied,
            snapshot: status.snapshot,
            members: members.map(|one| wire::member_info(one.member_id, &one.member, one.voter, one.matched)).collect(),
            revision: status.revision.0,
            hash_revision: status.hash.0.0,
            hash: status.hash.1,
            client_urls: status.client_urls.clone(),
            is_tie_breaker: status.is_tie_breaker,
            no_space: status.no_space,
            corrupt: status.corrupt.clone().unwrap_or_default(),
            diverged: status.diverged,
            space: u32::from(status.space as u8),
            own_size_limit_bytes: status.own_size_limit_bytes,
            is_at_size_limit: status.is_at_size_limit,
            initial_members: status.initial_members.clone(),
            dir_id: status.dirs.own,
            known_dirs: known.map(|(id, dir)| proto::KnownDir { node_id: id.0, dir_id: *dir }).collect(),
        }
    }
}

impl From<proto::StatusResponse> for MemberStatus {
    fn from(response: proto::StatusResponse) -> Self {
        let members = response.members.into_iter().map(|info| {
            let voter = info.voter;
            let matched = info.matched;
            let (member_id, member) = wire::parse_member(info);
            GroupMember { member_id, member, voter, matched }
        });
        Self {
            member_id: MemberId(response.node_id),
            name: response.name,
            zone: response.zone,
            role: Role::parse(&response.role),
            term: Term(response.term),
            leader: response.leader.map(MemberId),
            last_log: response.last_log,
            committed: response.committed,
            applied: response.applied,
            snapshot: response.snapshot,
            revision: Revision(response.revision),
            hash: (Revision(response.hash_revision), response.hash),
            members: members.collect(),
            client_urls: response.client_urls,
            is_tie_breaker: response.is_tie_breaker,
            no_space: response.no_space,
            corrupt: Some(response.corrupt).filter(|reason| !reason.is_empty()),
            diverged: response.diverged,
            space: Space::from_level(u8::try_from(response.space).unwrap_or(u8::MAX)),
            own_size_limit_bytes: response.own_size_limit_bytes,
            is_at_size_limit: response.is_at_size_limit,
            initial_members: response.initial_members,
            dirs: DirIds {
                own: response.dir_id,
                known: response.known_dirs.into_iter().map(|known| (MemberId(known.node_id), known.dir_id)).collect(),
            },
        }
    }
}
