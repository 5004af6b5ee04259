//! The records that consensus writes to disk: log entries, votes, the applied state. They are our own structs in the versioned
//! envelope of [`trireme_storage::codec`], so that a change of openraft's types does not change the format.
//!
//! Format 1 has two layouts, which differ in the members of a membership. Both are read, and the second one is written.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use openraft::vote::RaftVote;
use serde::{Deserialize, Serialize, de::DeserializeOwned};
use trireme_primitives::member::MemberId;
use trireme_storage::codec::{self, CodecError};

use crate::{
    member::Member,
    raft::types::{Entry, LeaderId, LogId, Membership, Payload, Proposal, SnapshotMeta, StoredMembership, Vote, log_id, term_of},
};

/// A record that cannot be encoded or decoded.
#[derive(Debug, thiserror::Error)]
pub enum RecordError {
    #[error("cannot decode a {what}: {source}")]
    Codec { what: &'static str, source: CodecError },
    #[error("invalid membership in a record: {0}")]
    Membership(String),
}

impl From<RecordError> for std::io::Error {
    fn from(error: RecordError) -> Self {
        Self::new(std::io::ErrorKind::InvalidData, error)
    }
}

/// One log entry as it is stored and sent. Its index is the key in the log.
#[derive(Debug, Serialize, Deserialize)]
struct LogRecordBody<M = Member> {
    term: u64,
    payload: PayloadRecord<M>,
}

#[derive(Debug, Serialize, Deserialize)]
enum PayloadRecord<M = Member> {
    /// The first entry of a leader's term.
    Blank,
    /// Encoded commands.
    Commands(Vec<Bytes>),
    Membership(MembershipRecord<M>),
}

#[derive(Debug, Serialize, Deserialize)]
struct MembershipRecord<M = Member> {
    /// One set of voters, or two during a change (joint consensus).
    configs: Vec<BTreeSet<u64>>,
    /// All members, including learners.
    members: BTreeMap<u64, M>,
}

/// A member in the first layout of format 1.
#[derive(Deserialize)]
struct FirstLayoutMember {
    name: String,
    zone: String,
    address: String,
    dir: Option<u64>,
}

impl From<FirstLayoutMember> for Member {
    fn from(member: FirstLayoutMember) -> Self {
        Self { dir: member.dir, ..Self::new(member.name, member.zone, member.address) }
    }
}

impl From<&Membership> for MembershipRecord {
    fn from(membership: &Membership) -> Self {
        Self {
            configs: membership.get_joint_config().iter().map(|config| config.iter().map(|id| id.0).collect()).collect(),
            members: membership.nodes().map(|(id, member)| (id.0, member.clone())).collect(),
        }
    }
}

impl<M: Into<Member>> MembershipRecord<M> {
    fn into_membership(self) -> Result<Membership, RecordError> {
        if self.configs.is_empty() && self.members.is_empty() {
            return Ok(Membership::default());
        }
        let configs = self.configs.into_iter().map(|config| config.into_iter().map(MemberId).collect()).collect();
        let members: BTreeMap<MemberId, Member> =
            self.members.into_iter().map(|(id, member)| (MemberId(id), member.into())).collect();
        Membership::new(configs, members).map_err(|error| RecordError::Membership(error.to_string()))
    }
}

#[derive(Debug, Serialize, Deserialize)]
struct VoteRecord {
    term: u64,
    member_id: u64,
    committed: bool,
}

#[derive(Debug, Serialize, Deserialize)]
struct LogIdRecord {
    term: u64,
    index: u64,
}

impl From<&LogId> for LogIdRecord {
    fn from(id: &LogId) -> Self {
        Self { term: term_of(id), index: id.index }
    }
}

impl From<LogIdRecord> for LogId {
    fn from(record: LogIdRecord) -> Self {
        log_id(record.term, record.index)
    }
}

#[derive(Debug, Serialize, Deserialize)]
struct AppliedRecord<M = Member> {
    last: Option<LogIdRecord>,
    membership_at: Option<LogIdRecord>,
    membership: MembershipRecord<M>,
}

/// The last applied entry and the newest applied membership. Stored in one batch with the data.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct AppliedState {
    pub last: Option<LogId>,
    pub membership: StoredMembership,
}

impl AppliedState {
    /// The same as the metadata of a snapshot.
    pub fn snapshot_meta(&self) -> SnapshotMeta {
        SnapshotMeta { last_log_id: self.last, last_membership: self.membership.clone() }
    }

    /// Whether the leader of this vote can have this state: no leader has entries of a later term than its own.
    pub fn is_within(&self, vote: &Vote) -> bool {
        self.last.is_none_or(|last| term_of(&last) <= vote.leader_id().term)
    }
}

impl From<&SnapshotMeta> for AppliedState {
    fn from(meta: &SnapshotMeta) -> Self {
        Self { last: meta.last_log_id, membership: meta.last_membership.clone() }
    }
}

fn encode<T: Serialize>(what: &'static str, value: &T) -> Result<Bytes, RecordError> {
    codec::encode(value).map(Bytes::from).map_err(|source| RecordError::Codec { what, source })
}

fn decode<T: DeserializeOwned>(what: &'static str, bytes: &[u8]) -> Result<T, RecordError> {
    codec::decode(bytes).map_err(|source| RecordError::Codec { what, source })
}

/// The bytes of an entry.
pub fn encode_entry(entry: &Entry) -> Result<Bytes, RecordError> {
    let payload: PayloadRecord = match &entry.payload {
        Payload::Blank => PayloadRecord::Blank,
        Payload::Normal(proposal) => PayloadRecord::Commands(proposal.commands.clone()),
        Payload::Membership(membership) => PayloadRecord::Membership(membership.into()),
    };
    encode("log record", &LogRecordBody { term: term_of(&entry.log_id), payload })
}

/// The entry at `index`.
pub fn decode_entry(index: u64, bytes: &[u8]) -> Result<Entry, RecordError> {
    decode_entry_with::<Member>(index, bytes).or_else(|error| decode_entry_with::<FirstLayoutMember>(index, bytes).or(Err(error)))
}

fn decode_entry_with<M: DeserializeOwned + Into<Member>>(index: u64, bytes: &[u8]) -> Result<Entry, RecordError> {
    let body: LogRecordBody<M> = decode("log record", bytes)?;
    let payload = match body.payload {
        PayloadRecord::Blank => Payload::Blank,
        PayloadRecord::Commands(commands) => Payload::Normal(Proposal { commands }),
        PayloadRecord::Membership(record) => Payload::Membership(record.into_membership()?),
    };
    Ok(Entry { log_id: log_id(body.term, index), payload })
}

pub fn encode_vote(vote: &Vote) -> Result<Bytes, RecordError> {
    let leader = vote.leader_id();
    encode("vote", &VoteRecord { term: leader.term, member_id: leader.voted_for.0, committed: vote.is_committed() })
}

pub fn decode_vote(bytes: &[u8]) -> Result<Vote, RecordError> {
    let record: VoteRecord = decode("vote", bytes)?;
    let leader = LeaderId { term: record.term, voted_for: MemberId(record.member_id) };
    Ok(Vote::from_leader_id(leader, record.committed))
}

pub fn encode_log_id(id: &LogId) -> Result<Bytes, RecordError> {
    encode("log id", &LogIdRecord::from(id))
}

pub fn decode_log_id(bytes: &[u8]) -> Result<LogId, RecordError> {
    decode::<LogIdRecord>("log id", bytes).map(LogId::from)
}

pub fn encode_applied(applied: &AppliedState) -> Result<Bytes, RecordError> {
    let record: AppliedRecord = AppliedRecord {
        last: applied.last.as_ref().map(LogIdRecord::from),
        membership_at: applied.membership.log_id().as_ref().map(LogIdRecord::from),
        membership: applied.membership.membership().into(),
    };
    encode("applied record", &record)
}

pub fn decode_applied(bytes: &[u8]) -> Result<AppliedState, RecordError> {
    decode_applied_with::<Member>(bytes).or_else(|error| decode_applied_with::<FirstLayoutMember>(bytes).or(Err(error)))
}

fn decode_applied_with<M: DeserializeOwned + Into<Member>>(bytes: &[u8]) -> Result<AppliedState, RecordError> {
    let record: AppliedRecord<M> = decode("applied record", bytes)?;
    let membership = record.membership.into_membership()?;
    Ok(AppliedState {
        last: record.last.map(LogId::from),
        membership: StoredMembership::new(record.membership_at.map(LogId::from), membership),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn membership() -> Membership {
        let member = |name: &str| Member { dir: Some(7), ..Member::new(name, "zone-a", format!("{name}:2380")) };
        let nodes = BTreeMap::from([(MemberId(1), member("a")), (MemberId(2), member("b")), (MemberId(3), member("c"))]);
        Membership::new(vec![BTreeSet::from([MemberId(1), MemberId(2)]), BTreeSet::from([MemberId(1)])], nodes).unwrap()
    }

    #[test]
    fn entries_are_decoded_as_they_were_encoded() {
        let commands = Proposal { commands: vec![Bytes::from_static(b"one"), Bytes::new()] };
        for payload in [Payload::Blank, Payload::Normal(commands), Payload::Membership(membership())] {
            let entry = Entry { log_id: log_id(7, 42), payload };
            assert_eq!(decode_entry(42, &encode_entry(&entry).unwrap()).unwrap(), entry);
        }
    }

    #[test]
    fn applied_states_and_votes_are_decoded_as_they_were_encoded() {
        let stored = StoredMembership::new(Some(log_id(1, 2)), membership());
        for applied in [AppliedState::default(), AppliedState { last: Some(log_id(3, 9)), membership: stored }] {
            assert_eq!(decode_applied(&encode_applied(&applied).unwrap()).unwrap(), applied);
        }
        for vote in [Vote::new(3, MemberId(9)), Vote::new_committed(u64::MAX, MemberId(u64::MAX))] {
            assert_eq!(decode_vote(&encode_vote(&vote).unwrap()).unwrap(), vote);
        }
    }

    #[test]
    fn a_leader_has_no_entries_of_later_terms() {
        let applied = |term| AppliedState { last: Some(log_id(term, 9)), ..AppliedState::default() };
        let vote = Vote::new_committed(3, MemberId(1));
        assert!(AppliedState::default().is_within(&vote) && applied(2).is_within(&vote) && applied(3).is_within(&vote));
        assert!(!applied(4).is_within(&vote));
    }

    /// A change needs a new format number: see `tools/xtask/src/formats.rs`.
    #[test]
    fn golden_records() {
        let entry = |payload| encode_entry(&Entry { log_id: log_id(7, 42), payload }).unwrap();
        let applied =
            AppliedState { last: Some(log_id(3, 9)), membership: StoredMembership::new(Some(log_id(1, 2)), membership()) };
        let records = [
            entry(Payload::Blank),
            entry(Payload::Normal(Proposal { commands: vec![Bytes::from_static(b"one"), Bytes::new()] })),
            entry(Payload::Membership(membership())),
            encode_applied(&applied).unwrap(),
            encode_vote(&Vote::new_committed(3, MemberId(9))).unwrap(),
            encode_log_id(&log_id(3, 9)).unwrap(),
        ];
        insta::assert_snapshot!(records.map(|record| format!("{record:x}")).join("\n"));
    }

    /// Whether decoding the bytes fails.
    type IsRefused = fn(&[u8]) -> bool;

    /// A record that is truncated anywhere, or has any bit flipped, is never decoded as another one.
    #[test]
    fn damaged_records_are_refused() {
        let entry = Entry { log_id: log_id(7, 42), payload: Payload::Membership(membership()) };
        let applied =
            AppliedState { last: Some(log_id(3, 9)), membership: StoredMembership::new(Some(log_id(1, 2)), membership()) };
        let records: [(Bytes, IsRefused); 4] = [
            (encode_entry(&entry).unwrap(), |bytes| decode_entry(42, bytes).is_err()),
            (encode_applied(&applied).unwrap(), |bytes| decode_applied(bytes).is_err()),
            (encode_vote(&Vote::new(3, MemberId(9))).unwrap(), |bytes| decode_vote(bytes).is_err()),
            (encode_log_id(&log_id(3, 9)).unwrap(), |bytes| decode_log_id(bytes).is_err()),
        ];
        for (record, is_refused) in records {
            for length in 0..record.len() {
                assert!(is_refused(&record[..length]), "a record was decoded from {length} of its {} bytes", record.len());
            }
            for (position, bit) in (0..record.len()).flat_map(|position| (0..8).map(move |bit| (position, bit))) {
                let mut flipped = record.to_vec();
                flipped[position] ^= 1 << bit;
                assert!(is_refused(&flipped), "bit {bit} of byte {position} was flipped without an error");
            }
        }
    }

    #[test]
    fn a_membership_of_several_members_is_read_in_the_first_layout() {
        let member = |name: &'static str| (name, "zone-a", format!("{name}:2380"), Some(7_u64));
        let members = BTreeMap::from([(1, member("a")), (2, member("b")), (3, member("c"))]);
        let configs = vec![BTreeSet::from([1, 2]), BTreeSet::from([1])];
        let body = LogRecordBody { term: 7, payload: PayloadRecord::Membership(MembershipRecord { configs, members }) };
        let expected = Entry { log_id: log_id(7, 42), payload: Payload::Membership(membership()) };
        assert_eq!(decode_entry(42, &codec::encode(&body).unwrap()).unwrap(), expected);
    }
}
