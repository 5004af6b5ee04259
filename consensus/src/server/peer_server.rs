//! The protocol between members: hands each call to the service that executes it.

use std::sync::Arc;

use futures::{StreamExt, TryStreamExt};
use tonic::{Request, Response, Status, Streaming};

use super::{
    elections::ElectionService, forwarding::ForwardingService, group::GroupService, replication::ReplicationService,
    snapshots::SnapshotService,
};
use crate::{
    membership::dir::DirRecord,
    raft::wire::proto::{self, peer_server::Peer},
    transport::{protocol::MessageStream, questions::MAX_UNANSWERED},
};

/// The services behind the protocol.
pub struct PeerServices {
    pub dir: Arc<DirRecord>,
    pub replication: ReplicationService,
    pub elections: ElectionService,
    pub snapshots: SnapshotService,
    pub forwarding: ForwardingService,
    pub group: GroupService,
}

/// Serves one connection.
#[derive(Clone)]
pub struct PeerServer {
    pub services: Arc<PeerServices>,
}

impl PeerServer {
    /// A member that is not admitted yet must not vote or acknowledge anything: its data directory may have been emptied.
    pub fn check_admitted(&self) -> Result<(), Status> {
        if self.services.dir.is_admitted() { Ok(()) } else { Err(Status::unavailable("not yet a part of the group")) }
    }
}

#[tonic::async_trait]
impl Peer for PeerServer {
    type AppendStreamStream = MessageStream<proto::AppendResponse>;
    type HeartbeatStreamStream = MessageStream<proto::AppendResponse>;
    type ForwardStream = MessageStream<proto::ForwardResponse>;
    type ReadIndexStreamStream = MessageStream<proto::ReadIndexResponse>;
    type VotedTermStreamStream = MessageStream<proto::VotedTermResponse>;

    async fn append(&self, request: Request<proto::AppendRequest>) -> Result<Response<proto::AppendResponse>, Status> {
        self.check_admitted()?;
        self.services.replication.append(request.into_inner()).await.map(Response::new)
    }

    async fn heartbeat_stream(
        &self,
        request: Request<Streaming<proto::AppendRequest>>,
    ) -> Result<Response<Self::HeartbeatStreamStream>, Status> {
        self.check_admitted()?;
        let services = self.services.clone();
        let responses = request.into_inner().and_then(move |request| {
            let services = services.clone();
            async move { services.replication.append(request).await }
        });
        Ok(Response::new(responses.boxed()))
    }

    async fn append_stream(
        &self,
        request: Request<Streaming<proto::AppendRequest>>,
    ) -> Result<Response<Self::AppendStreamStream>, Status> {
        self.check_admitted()?;
        Ok(Response::new(self.services.replication.append_stream(request.into_inner().boxed())))
    }

    async fn vote(&self, request: Request<proto::VoteRequest>) -> Result<Response<proto::VoteResponse>, Status> {
        self.check_admitted()?;
        self.services.elections.vote(request.into_inner()).await.map(Response::new)
    }

    async fn pre_vote(&self, request: Request<proto::VoteRequest>) -> Result<Response<proto::VoteResponse>, Status> {
        self.check_admitted()?;
        self.services.elections.pre_vote(request.into_inner()).await.map(Response::new)
    }

    async fn transfer_leader(
        &self,
        request: Request<proto::TransferLeaderRequest>,
    ) -> Result<Response<proto::TransferLeaderResponse>, Status> {
        self.check_admitted()?;
        self.services.elections.transfer_leader(request.into_inner()).await.map(Response::new)
    }

    async fn voted_term(&self, _request: Request<proto::VotedTermRequest>) -> Result<Response<proto::VotedTermResponse>, Status> {
        // A member whose data directory was emptied does not know how it has voted.
        self.check_admitted()?;
        Ok(Response::new(self.services.elections.voted_term()))
    }

    async fn voted_term_stream(
        &self,
        request: Request<Streaming<proto::VotedTermRequest>>,
    ) -> Result<Response<Self::VotedTermStreamStream>, Status> {
        self.check_admitted()?;
        let services = self.services.clone();
        Ok(Response::new(Box::pin(request.into_inner().map_ok(move |_| services.elections.voted_term()))))
    }

    async fn begin_snapshot(
        &self,
        request: Request<proto::BeginSnapshotRequest>,
    ) -> Result<Response<proto::BeginSnapshotResponse>, Status> {
        self.check_admitted()?;
        self.services.snapshots.begin(request.into_inner()).await.map(Response::new)
    }

    async fn send_snapshot(
        &self,
        request: Request<Streaming<proto::SnapshotChunk>>,
    ) -> Result<Response<proto::SendSnapshotResponse>, Status> {
        self.services.snapshots.receive(request.into_inner()).await.map(Response::new)
    }

    async fn install_snapshot(
        &self,
        request: Request<proto::InstallSnapshotRequest>,
    ) -> Result<Response<proto::InstallSnapshotResponse>, Status> {
        self.services.snapshots.install(request.into_inner()).await.map(Response::new)
    }

    async fn forward(&self, request: Request<Streaming<proto::ForwardRequest>>) -> Result<Response<Self::ForwardStream>, Status> {
        Ok(Response::new(self.services.forwarding.forward(request.into_inner().boxed())))
    }

    async fn read_index(&self, request: Request<proto::ReadIndexRequest>) -> Result<Response<proto::ReadIndexResponse>, Status> {
        Ok(Response::new(self.services.group.read_index(request.into_inner()).await))
    }

    async fn read_index_stream(
        &self,
        request: Request<Streaming<proto::ReadIndexRequest>>,
    ) -> Result<Response<Self::ReadIndexStreamStream>, Status> {
        let services = self.services.clone();
        let responses = request.into_inner().map_ok(move |request| {
            let services = services.clone();
            async move { Ok(services.group.read_index(request).await) }
        });
        Ok(Response::new(Box::pin(responses.try_buffered(MAX_UNANSWERED))))
    }

    async fn status(&self, _request: Request<proto::StatusRequest>) -> Result<Response<proto::StatusResponse>, Status> {
        Ok(Response::new(self.services.group.status()))
    }

    async fn disk_use(&self, _request: Request<proto::DiskUseRequest>) -> Result<Response<proto::DiskUseResponse>, Status> {
        Ok(Response::new(self.services.group.disk_use().await))
    }

    async fn hashes(&self, request: Request<proto::HashesRequest>) -> Result<Response<proto::HashesResponse>, Status> {
        self.services.group.hashes(&request.into_inner()).map(Response::new)
    }

    async fn administer(
        &self,
        request: Request<proto::AdministerRequest>,
    ) -> Result<Response<proto::AdministerResponse>, Status> {
        self.services.group.administer(request.into_inner()).await.map(Response::new)
    }

    async fn join(&self, request: Request<proto::JoinRequest>) -> Result<Response<proto::AdministerResponse>, Status> {
        Ok(Response::new(self.services.group.join(request.into_inner()).await))
    }
}
