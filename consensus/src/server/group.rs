//! Answers the questions of other members about this one, and makes the changes that they request.

use std::sync::Arc;

use tonic::Status;
use trireme_storage::codec;

use super::response::stopped;
use crate::{
    error::ConsensusError,
    health::corruption::hashes::StateHashes,
    membership::admin::GroupAdmin,
    raft::wire::{
        proto,
        proto::{administer_request::Action, read_index_response::Outcome},
    },
    requests::read_index::OwnReadIndex,
    status::DiskUse,
    status_reporter::StatusReporter,
};

/// Answers questions about this member, and executes changes of the group.
pub struct GroupService {
    pub read_index: OwnReadIndex,
    pub status: Arc<StatusReporter>,
    pub hashes: StateHashes,
    pub admin: Arc<GroupAdmin>,
}

impl GroupService {
    pub async fn read_index(&self, request: proto::ReadIndexRequest) -> proto::ReadIndexResponse {
        let outcome = match self.read_index.get_for(request.reader).await {
            Ok(index) => Outcome::Index(index),
            Err(error) => Outcome::Refused(error.to_string()),
        };
        proto::ReadIndexResponse { outcome: Some(outcome) }
    }

    pub fn status(&self) -> proto::StatusResponse {
        (&self.status.status()).into()
    }

    pub async fn disk_use(&self) -> proto::DiskUseResponse {
        DiskUse::of(&self.status.context.state_machine).await.into()
    }

    pub fn hashes(&self, request: &proto::HashesRequest) -> Result<proto::HashesResponse, Status> {
        Ok(self.hashes.own(&request.revisions).map_err(stopped)?.into())
    }

    pub async fn administer(&self, request: proto::AdministerRequest) -> Result<proto::AdministerResponse, Status> {
        let action = request.action.ok_or_else(|| Status::invalid_argument("the request has no action"))?;
        Ok(admin_response(&self.admin.execute(action).await))
    }

    /// Passes the registration of a member on to the leader.
    pub async fn join(&self, request: proto::JoinRequest) -> proto::AdministerResponse {
        admin_response(&self.admin.request_once(Action::Join(request)).await)
    }
}

/// The result of a change, as a message.
fn admin_response(result: &Result<(), ConsensusError>) -> proto::AdministerResponse {
    let Err(error) = result else { return proto::AdministerResponse::default() };
    proto::AdministerResponse {
        refused: error.to_string(),
        not_leader: matches!(error, ConsensusError::NoLeader(_)),
        refusal: match error {
            ConsensusError::Refused(refusal) => codec::encode(refusal).unwrap_or_default().into(),
            _ => bytes::Bytes::new(),
        },
    }
}
