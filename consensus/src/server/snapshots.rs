//! Snapshots from the leader.

use openraft::type_config::{alias::SnapshotOf, async_runtime::watch::WatchReceiver};
use tonic::{Status, Streaming};
use trireme_storage::{codec, snapshot::SnapshotManifest, store::StoreError};

use super::response::{no_space, stopped};
use crate::raft::{
    Raft,
    records::AppliedState,
    snapshot::{self, ReceiveError, SnapshotData, SnapshotReceiver},
    types::{TypeConfig, Vote},
    wire::{self, proto},
};

type Snapshot = SnapshotOf<TypeConfig, SnapshotData>;

/// Receives and installs snapshots.
pub struct SnapshotService {
    pub raft: Raft,
    pub receiver: SnapshotReceiver,
}

impl SnapshotService {
    pub async fn begin(&self, request: proto::BeginSnapshotRequest) -> Result<proto::BeginSnapshotResponse, Status> {
        let vote = wire::required_vote(request.vote)?;
        let own = self.raft.server_metrics().borrow_watched().vote;
        if own > vote {
            return Ok(proto::BeginSnapshotResponse { received: Vec::new(), higher_vote: Some((&own).into()) });
        }
        let manifest: SnapshotManifest =
            codec::decode(&request.manifest).map_err(|error| Status::invalid_argument(error.to_string()))?;
        check_snapshot_term(&manifest, &vote)?;
        let receiver = self.receiver.clone();
        let received = run_blocking(move || receiver.begin(&request.id, manifest)).await?;
        Ok(proto::BeginSnapshotResponse { received, higher_vote: None })
    }

    pub async fn receive(&self, mut chunks: Streaming<proto::SnapshotChunk>) -> Result<proto::SendSnapshotResponse, Status> {
        let mut received_bytes = 0;
        while let Some(chunk) = chunks.message().await? {
            received_bytes += chunk.data.len() as u64;
            let receiver = self.receiver.clone();
            run_blocking(move || receiver.write_chunk(&chunk)).await?;
        }
        Ok(proto::SendSnapshotResponse { received_bytes })
    }

    pub async fn install(&self, request: proto::InstallSnapshotRequest) -> Result<proto::InstallSnapshotResponse, Status> {
        let vote = wire::required_vote(request.vote)?;
        let receiver = self.receiver.clone();
        let received = run_blocking(move || receiver.finish(&request.id)).await?;
        let meta = check_snapshot_term(&received.manifest, &vote)?.snapshot_meta();
        let vote = self.install_copy(vote, Snapshot { meta, snapshot: SnapshotData::Received(Box::new(received)) }).await?;
        Ok(proto::InstallSnapshotResponse { vote: Some((&vote).into()) })
    }

    /// Returns this member's vote. If that is `vote`, the snapshot is on the disk.
    async fn install_copy(&self, vote: Vote, snapshot: Snapshot) -> Result<Vote, Status> {
        Ok(self.raft.install_full_snapshot(vote, snapshot).await.map_err(stopped)?.vote)
    }
}

/// Returns the applied state in a snapshot from the leader of `vote`. Refuses a snapshot of a later term than that: openraft
/// panics on it in `install_full_snapshot`.
fn check_snapshot_term(manifest: &SnapshotManifest, vote: &Vote) -> Result<AppliedState, Status> {
    let applied = snapshot::applied_state(manifest).map_err(|error| Status::invalid_argument(error.to_string()))?;
    if applied.is_within(vote) {
        Ok(applied)
    } else {
        Err(Status::invalid_argument("the snapshot is of a later term than its sender"))
    }
}

async fn run_blocking<T: Send + 'static>(work: impl FnOnce() -> Result<T, ReceiveError> + Send + 'static) -> Result<T, Status> {
    let done = trireme_system::spawn_blocking(work).await.map_err(|error| Status::internal(error.to_string()))?;
    done.map_err(|error| status_of(&error))
}

fn status_of(error: &ReceiveError) -> Status {
    match error {
        ReceiveError::Store(StoreError::NoSpace) => no_space(),
        ReceiveError::Store(_) => Status::internal(error.to_string()),
        ReceiveError::Damaged(_) => Status::data_loss(error.to_string()),
        _ => Status::aborted(error.to_string()),
    }
}

#[cfg(test)]
mod tests {
    use std::{
        sync::{Arc, mpsc},
        time::Duration,
    };

    use tokio::time::timeout;
    use tokio_util::sync::CancellationToken;
    use trireme_primitives::member::MemberId;
    use trireme_storage::{
        command::ApplyBatch, engine::memory::MemoryEngine, fail_point, log::RaftLog, model::Revision, state_machine::StateMachine,
    };
    use trireme_transport::certificates::{Credentials, peer_dns_name};

    use super::*;
    use crate::{
        raft::{log_store::LogStore, records, state_machine::StateMachineAdapter, types::log_id},
        timing::Timing,
        transport::{Channels, NetworkFactory, PeerTls, TcpDialer},
    };

    fn empty_state() -> StateMachine {
        StateMachine::open(Arc::new(MemoryEngine::new())).unwrap()
    }

    /// The service of an empty member that connects to nobody.
    async fn follower() -> SnapshotService {
        let key = rcgen::KeyPair::generate().unwrap();
        let mut params = rcgen::CertificateParams::new([peer_dns_name("test")]).unwrap();
        params.distinguished_name.push(rcgen::DnType::OrganizationName, trireme_transport::identity::PEERS);
        let ca_pem = params.self_signed(&key).unwrap().pem();
        let credentials = Credentials { certificate: ca_pem.clone(), key: key.serialize_pem() };
        let channels = Channels::new(Arc::new(TcpDialer), &PeerTls { ca_pem, credentials }, "test", &Timing::default()).unwrap();
        let log = LogStore::open(RaftLog::open(Arc::new(MemoryEngine::new())).unwrap()).unwrap();
        let network = NetworkFactory::new(MemberId(2), channels, log.clone(), Duration::from_secs(1));
        let state = empty_state();
        let adapter = StateMachineAdapter::new(state.clone(), CancellationToken::new()).unwrap();
        let raft = Raft::build(MemberId(2), Arc::default(), network, log, adapter).await.unwrap();
        raft.run();
        SnapshotService { raft, receiver: SnapshotReceiver::new(state) }
    }

    #[tokio::test(flavor = "multi_thread")]
    async fn a_second_copy_is_answered_only_when_the_first_is_installed() {
        let applied = AppliedState { last: Some(log_id(1, 9)), ..AppliedState::default() };
        let source = empty_state();
        source.apply(&ApplyBatch { entries: Vec::new(), applied: records::encode_applied(&applied).unwrap() }).unwrap();
        let service = Arc::new(follower().await);
        let vote = Vote::new_committed(1, MemberId(1));
        let send_copy = || {
            let service = service.clone();
            let snapshot = Snapshot { meta: applied.snapshot_meta(), snapshot: SnapshotData::Own(source.clone()) };
            tokio::spawn(async move { service.install_copy(vote, snapshot).await.unwrap() })
        };
        let (has_begun, begun) = tokio::sync::oneshot::channel();
        let (resume, resumed) = mpsc::channel();
        let hang = move || {
            has_begun.send(()).unwrap();
            resumed.recv().unwrap()
        };
        fail_point::arm("snapshot/install/before", None, 1, hang).unwrap();

        let first = send_copy();
        begun.await.unwrap();
        let mut second = send_copy();
        assert!(timeout(Duration::from_millis(300), &mut second).await.is_err(), "the second copy was answered too early");
        resume.send(()).unwrap();
        assert_eq!([first.await.unwrap(), second.await.unwrap()], [vote; 2]);
    }

    #[test]
    fn a_snapshot_of_a_later_term_than_its_sender_is_refused() {
        let applied = AppliedState { last: Some(log_id(4, 9)), ..AppliedState::default() };
        let applied = Some(records::encode_applied(&applied).unwrap());
        let manifest = SnapshotManifest { files: Vec::new(), applied, revision: Revision(1), hash: 0 };
        let check = |term| check_snapshot_term(&manifest, &Vote::new_committed(term, MemberId(1)));
        assert_eq!(check(4).unwrap().last, Some(log_id(4, 9)));
        assert_eq!(check(3).unwrap_err().code(), tonic::Code::InvalidArgument);
    }
}
