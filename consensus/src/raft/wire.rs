//! The protocol between members: the generated messages, and their conversion from and to openraft's types.

use openraft::{
    raft::{AppendEntriesRequest, AppendError, AppendResult, TransferLeaderRequest, VoteRequest, VoteResponse},
    vote::RaftVote,
};
use trireme_primitives::member::MemberId;

use crate::{
    member::Member,
    raft::{
        records::{self, RecordError},
        types::{LeaderId, LogId, TypeConfig, Vote, log_id, term_of},
    },
};

/// Generated from `proto/peer.proto`.
#[allow(clippy::all, missing_docs)]
pub mod proto {
    tonic::include_proto!("trireme.peer.v1");
}

/// A message that does not follow the protocol.
#[derive(Debug, thiserror::Error)]
pub enum WireError {
    #[error("the message has no {0}")]
    Missing(&'static str),
    #[error("entry {0} does not follow the entry before it")]
    Gap(u64),
    #[error(transparent)]
    Record(#[from] RecordError),
}

impl From<WireError> for tonic::Status {
    fn from(error: WireError) -> Self {
        Self::invalid_argument(error.to_string())
    }
}

impl From<&LogId> for proto::LogId {
    fn from(id: &LogId) -> Self {
        Self { term: term_of(id), index: id.index }
    }
}

impl From<proto::LogId> for LogId {
    fn from(id: proto::LogId) -> Self {
        log_id(id.term, id.index)
    }
}

fn optional_log_id(id: Option<&LogId>) -> Option<proto::LogId> {
    id.map(proto::LogId::from)
}

impl From<&Vote> for proto::Ballot {
    fn from(vote: &Vote) -> Self {
        let leader = vote.leader_id();
        Self { term: leader.term, node_id: leader.voted_for.0, committed: vote.is_committed() }
    }
}

impl From<proto::Ballot> for Vote {
    fn from(ballot: proto::Ballot) -> Self {
        let leader = LeaderId { term: ballot.term, voted_for: MemberId(ballot.node_id) };
        Vote::from_leader_id(leader, ballot.committed)
    }
}

/// The vote of a message. Every Raft message must have one.
pub fn required_vote(ballot: Option<proto::Ballot>) -> Result<Vote, WireError> {
    ballot.map(Vote::from).ok_or(WireError::Missing("vote"))
}

pub fn append_request(request: &AppendEntriesRequest<TypeConfig>) -> Result<proto::AppendRequest, WireError> {
    let records = request
        .entries
        .iter()
        .map(|entry| {
            let payload = records::encode_entry(entry)?;
            Ok(proto::Record { term: term_of(&entry.log_id), index: entry.log_id.index, payload })
        })
        .collect::<Result<Vec<_>, RecordError>>()?;
    Ok(proto::AppendRequest {
        vote: Some((&request.vote).into()),
        previous: optional_log_id(request.prev_log_id.as_ref()),
        records,
        leader_commit: optional_log_id(request.leader_commit.as_ref()),
    })
}

pub fn parse_append_request(request: proto::AppendRequest) -> Result<AppendEntriesRequest<TypeConfig>, WireError> {
    let entries = request
        .records
        .into_iter()
        .map(|record| records::decode_entry(record.index, &record.payload))
        .collect::<Result<Vec<_>, RecordError>>()?;
    let first = request.previous.as_ref().map_or(0, |previous| previous.index + 1);
    if let Some((entry, _)) = entries.iter().zip(first..).find(|(entry, expected)| entry.log_id.index != *expected) {
        return Err(WireError::Gap(entry.log_id.index));
    }
    Ok(AppendEntriesRequest {
        vote: required_vote(request.vote)?,
        prev_log_id: request.previous.map(LogId::from),
        entries,
        leader_commit: request.leader_commit.map(LogId::from),
    })
}

pub fn append_response(result: &AppendResult<TypeConfig>) -> proto::AppendResponse {
    use proto::append_response::Outcome;
    let outcome = match result {
        Ok(matched) => Outcome::Matched(proto::Matched { log_id: optional_log_id(matched.as_ref()) }),
        Err(AppendError::Conflict { log_id, .. }) => Outcome::Conflict(log_id.into()),
        Err(AppendError::HigherVote(vote)) => Outcome::HigherVote(vote.into()),
    };
    proto::AppendResponse { outcome: Some(outcome) }
}

/// The protocol has no hint of where the logs agree, so the leader searches for that.
pub fn conflict(log_id: LogId) -> AppendError<TypeConfig> {
    AppendError::Conflict { log_id, hint: None }
}

pub fn parse_append_response(response: proto::AppendResponse) -> Result<AppendResult<TypeConfig>, WireError> {
    use proto::append_response::Outcome;
    Ok(match response.outcome.ok_or(WireError::Missing("outcome"))? {
        Outcome::Matched(matched) => Ok(matched.log_id.map(LogId::from)),
        Outcome::Conflict(id) => Err(conflict(id.into())),
        Outcome::HigherVote(vote) => Err(AppendError::HigherVote(vote.into())),
    })
}

pub fn vote_request(request: &VoteRequest<TypeConfig>) -> proto::VoteRequest {
    proto::VoteRequest {
        vote: Some((&request.vote).into()),
        last_log: optional_log_id(request.last_log_id.as_ref()),
        leadership_transfer: request.leadership_transfer_from.is_some(),
        transfer_from: request.leadership_transfer_from.as_ref().map(Into::into),
    }
}

pub fn parse_vote_request(request: proto::VoteRequest) -> Result<VoteRequest<TypeConfig>, WireError> {
    let mut parsed = VoteRequest::new(required_vote(request.vote)?, request.last_log.map(LogId::from));
    parsed.leadership_transfer_from = request.transfer_from.map(Vote::from);
    Ok(parsed)
}

pub fn vote_response(response: &VoteResponse<TypeConfig>) -> proto::VoteResponse {
    proto::VoteResponse {
        vote: Some((&response.vote).into()),
        granted: response.vote_granted,
        last_log: optional_log_id(response.last_log_id.as_ref()),
    }
}

pub fn parse_vote_response(response: proto::VoteResponse) -> Result<VoteResponse<TypeConfig>, WireError> {
    let vote = required_vote(response.vote)?;
    Ok(VoteResponse::new(vote, response.last_log.map(LogId::from), response.granted))
}

pub fn transfer_request(request: &TransferLeaderRequest<TypeConfig>) -> proto::TransferLeaderRequest {
    proto::TransferLeaderRequest {
        from: Some(request.from_leader().into()),
        to: request.to_node_id().0,
        last_log: optional_log_id(request.last_log_id()),
    }
}

pub fn parse_transfer_request(request: proto::TransferLeaderRequest) -> Result<TransferLeaderRequest<TypeConfig>, WireError> {
    Ok(TransferLeaderRequest::new(required_vote(request.from)?, MemberId(request.to), request.last_log.map(LogId::from)))
}

/// A member as a message.
pub fn member_info(id: MemberId, member: &Member, voter: bool, matched: Option<u64>) -> proto::MemberInfo {
    let Member { name, zone, address, dir, command_version } = member.clone();
    proto::MemberInfo { node_id: id.0, name, zone, address, voter, matched, dir_id: dir, command_version }
}

/// The member in a message.
pub fn parse_member(info: proto::MemberInfo) -> (MemberId, Member) {
    let proto::MemberInfo { node_id, name, zone, address, dir_id, command_version, .. } = info;
    (MemberId(node_id), Member { name, zone, address, dir: dir_id, command_version })
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;

    use super::*;
    use crate::raft::types::{Entry, Payload, Proposal};

    #[test]
    fn append_requests_are_parsed_as_they_were_sent() {
        let entry = |index| Entry {
            log_id: log_id(3, index),
            payload: Payload::Normal(Proposal { commands: vec![Bytes::from(format!("command {index}"))] }),
        };
        for request in [
            AppendEntriesRequest {
                vote: Vote::new_committed(3, MemberId(1)),
                prev_log_id: None,
                entries: vec![],
                leader_commit: None,
            },
            AppendEntriesRequest {
                vote: Vote::new_committed(3, MemberId(1)),
                prev_log_id: Some(log_id(2, 6)),
                entries: vec![entry(7), entry(8)],
                leader_commit: Some(log_id(2, 6)),
            },
        ] {
            let parsed = parse_append_request(append_request(&request).unwrap()).unwrap();
            assert_eq!(parsed.vote, request.vote);
            assert_eq!(parsed.prev_log_id, request.prev_log_id);
            assert_eq!(parsed.entries, request.entries);
            assert_eq!(parsed.leader_commit, request.leader_commit);
        }
    }

    #[test]
    fn entries_with_a_gap_are_refused() {
        let entry = |index| Entry { log_id: log_id(3, index), payload: Payload::Normal(Proposal { commands: vec![] }) };
        for (previous, entries) in
            [(Some(log_id(2, 6)), vec![entry(8)]), (None, vec![entry(1)]), (Some(log_id(2, 6)), vec![entry(7), entry(9)])]
        {
            let request = AppendEntriesRequest {
                vote: Vote::new_committed(3, MemberId(1)),
                prev_log_id: previous,
                entries,
                leader_commit: None,
            };
            let parsed = parse_append_request(append_request(&request).unwrap());
            assert!(matches!(parsed, Err(WireError::Gap(_))), "{parsed:?}");
        }
    }

    #[test]
    fn responses_and_votes_are_parsed_as_they_were_sent() {
        for result in [
            Ok(None),
            Ok(Some(log_id(1, 2))),
            Err(conflict(log_id(4, 5))),
            Err(AppendError::HigherVote(Vote::new(9, MemberId(2)))),
        ] {
            assert_eq!(parse_append_response(append_response(&result)).unwrap(), result);
        }
        let mut vote = VoteRequest::new(Vote::new(9, MemberId(2)), Some(log_id(1, 1)));
        vote.leadership_transfer_from = Some(Vote::new_committed(1, MemberId(3)));
        assert!(vote_request(&vote).leadership_transfer, "released masters read only this");
        assert_eq!(parse_vote_request(vote_request(&vote)).unwrap(), vote);
        let response = VoteResponse::new(Vote::new(9, MemberId(2)), None, true);
        assert_eq!(parse_vote_response(vote_response(&response)).unwrap(), response);
    }

    #[test]
    fn messages_without_required_fields_are_refused() {
        assert!(matches!(parse_append_request(proto::AppendRequest::default()), Err(WireError::Missing(_))));
        assert!(matches!(parse_append_response(proto::AppendResponse::default()), Err(WireError::Missing(_))));
        assert!(matches!(parse_vote_request(proto::VoteRequest::default()), Err(WireError::Missing(_))));
    }
}
