//! Votes, and transfers of the leadership to this member.

use std::sync::Arc;

use openraft::raft::TransferLeaderError;
use tonic::Status;
use trireme_storage::fail_point;

use super::response::stopped;
use crate::{
    health::corruption::alarm::CorruptionRecord,
    raft::{
        Raft,
        log_store::LogStore,
        wire::{
            self,
            proto::{self, transfer_leader_response::Outcome},
        },
    },
};

/// Executes the calls that decide who leads.
pub struct ElectionService {
    pub raft: Raft,
    pub log: LogStore,
    pub corruption: Arc<CorruptionRecord>,
}

impl ElectionService {
    pub async fn vote(&self, request: proto::VoteRequest) -> Result<proto::VoteResponse, Status> {
        let response = self.raft.vote(wire::parse_vote_request(request)?).await.map_err(stopped)?;
        Ok(wire::vote_response(&response))
    }

    pub async fn pre_vote(&self, request: proto::VoteRequest) -> Result<proto::VoteResponse, Status> {
        let response = self.raft.pre_vote(wire::parse_vote_request(request)?).await.map_err(stopped)?;
        Ok(wire::vote_response(&response))
    }

    pub async fn transfer_leader(&self, request: proto::TransferLeaderRequest) -> Result<proto::TransferLeaderResponse, Status> {
        self.corruption.check_serving().map_err(|error| Status::failed_precondition(error.to_string()))?;
        let request = wire::parse_transfer_request(request)?;
        fail_point!("leadership/transfer/received");
        let outcome = match self.raft.handle_transfer_leader(request).await.map_err(stopped)? {
            Ok(()) => Outcome::Accepted(true),
            Err(TransferLeaderError::VoteChanged { actual, .. }) => Outcome::VoteChanged((&actual).into()),
            Err(TransferLeaderError::LogNotFlushed { actual, .. }) => {
                Outcome::NotFlushed(proto::NotFlushed { last_log: actual.as_ref().map(proto::LogId::from) })
            }
        };
        Ok(proto::TransferLeaderResponse { outcome: Some(outcome) })
    }

    pub fn voted_term(&self) -> proto::VotedTermResponse {
        proto::VotedTermResponse { term: self.log.voted_term() }
    }
}
