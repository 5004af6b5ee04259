//! The Maintenance service: status, alarms, hashes, snapshots and leadership transfer.

use std::pin::Pin;

use futures::{Stream, TryFutureExt};
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Request, Response, Status};
use trireme_storage::{content::Content, model::Revision, portable::PortableSnapshot, store::StoreError};

use crate::{
    caller::Caller,
    convert::signed,
    error::{EtcdError, note_reason, refuse, refuse_change},
    group::{Alarm, AlarmKind, GroupError},
    proto::etcdserverpb::{
        AlarmMember, AlarmRequest, AlarmResponse, AlarmType, DefragmentRequest, DefragmentResponse, DowngradeRequest,
        DowngradeResponse, HashKvRequest, HashKvResponse, HashRequest, HashResponse, MoveLeaderRequest, MoveLeaderResponse,
        SnapshotRequest, SnapshotResponse, StatusRequest, StatusResponse, alarm_request::AlarmAction,
        downgrade_request::DowngradeAction, maintenance_server::Maintenance,
    },
    server::{EtcdServer, SERVED_VERSION},
};

const SNAPSHOT_CHUNK_BYTES: usize = 64 << 10;
/// How many chunks wait for a slow client.
const MAX_QUEUED_CHUNKS: usize = 4;

fn alarm_type(kind: AlarmKind) -> AlarmType {
    match kind {
        AlarmKind::NoSpace => AlarmType::Nospace,
        AlarmKind::Corrupt => AlarmType::Corrupt,
    }
}

/// An alarm as text, as in the errors of etcd's status.
fn alarm_text(alarm: &Alarm) -> String {
    format!("memberID:{} alarm:{} ", alarm.member_id, alarm_type(alarm.kind).as_str_name())
}

/// Reduces the content's hash to 32 bits, the size of etcd's hashes.
fn hash_32_bits(content: Content) -> u32 {
    let mixed = content.sum ^ content.keys.rotate_left(32);
    (mixed ^ (mixed >> 32)) as u32
}

impl EtcdServer {
    async fn read_status(&self) -> Result<StatusResponse, EtcdError> {
        let progress = self.inner.group.progress().await?;
        let size = signed(progress.size_bytes);
        Ok(StatusResponse {
            header: self.header(),
            version: SERVED_VERSION.to_owned(),
            db_size: size,
            leader: progress.leader.unwrap_or(0),
            raft_index: progress.committed,
            raft_term: progress.term.0,
            raft_applied_index: progress.applied,
            errors: self.inner.group.alarms().await.iter().map(alarm_text).collect(),
            db_size_in_use: size,
            is_learner: progress.is_learner,
        })
    }

    async fn hash_at(&self, revision: i64) -> Result<HashKvResponse, EtcdError> {
        let store = &self.inner.store;
        let asked = u64::try_from(revision).ok().filter(|revision| *revision > 0).map(Revision);
        let revision = asked.unwrap_or_else(|| store.revision());
        store.check_serving()?;
        let content = store.content_at(revision).await?;
        Ok(HashKvResponse {
            header: self.header(),
            hash: hash_32_bits(content),
            compact_revision: signed(store.compacted_revision().0),
            hash_revision: signed(revision.0),
        })
    }

    /// Alarms report the current state and end when the problem is gone. So deactivating one has no effect, and activating one is
    /// refused.
    async fn alarms(&self, request: AlarmRequest, caller: Caller) -> Result<AlarmResponse, EtcdError> {
        let action = request.action();
        let kind = request.alarm();
        let is_requested = |alarm: &Alarm| {
            (request.member_id == 0 || alarm.member_id == request.member_id)
                && (kind == AlarmType::None || alarm_type(alarm.kind) == kind)
        };
        let active = match action {
            AlarmAction::Get => self.inner.group.alarms().await,
            AlarmAction::Deactivate => {
                caller.check_administrator()?;
                Vec::new()
            }
            AlarmAction::Activate => return Err(EtcdError::NotSupported("alarms are raised by the members themselves")),
        };
        let alarms = active.iter().filter(|alarm| is_requested(alarm));
        let alarms = alarms.map(|alarm| AlarmMember { member_id: alarm.member_id, alarm: alarm_type(alarm.kind).into() });
        Ok(AlarmResponse { header: self.header(), alarms: alarms.collect() })
    }

    /// Works only on the leader, as in etcd.
    async fn move_leader_to(&self, target: u64, caller: Caller) -> Result<MoveLeaderResponse, Status> {
        caller.check_administrator().map_err(refuse)?;
        let group = &self.inner.group;
        if group.leader() != Some(group.member_id()) {
            return Err(refuse(EtcdError::NotLeader));
        }
        let is_voter = group.members().await.iter().any(|member| member.id == target && !member.is_learner);
        if !is_voter {
            return Err(refuse(EtcdError::BadLeaderTransferee));
        }
        if target != group.member_id() {
            match group.move_leader(target).await {
                Err(error @ (GroupError::NotReady(_) | GroupError::Unhealthy(_) | GroupError::Failed(_))) => {
                    let mut status = refuse(EtcdError::LeaderTransferTimeout);
                    note_reason(&mut status, &error);
                    return Err(status);
                }
                result => result.map_err(refuse_change)?,
            }
        }
        Ok(MoveLeaderResponse { header: self.header() })
    }

    /// Reads and sends a snapshot in chunks, as fast as the client receives them.
    async fn send_snapshot(&self, chunks: &mpsc::Sender<Result<SnapshotResponse, Status>>) -> Result<(), StoreError> {
        self.inner.store.check_serving()?;
        let source = self.inner.group.snapshot().await?;
        let mut snapshot = PortableSnapshot::taken_at(source, Some(self.inner.leases.now_ms()))?;
        let header = self.header_at(snapshot.revision());
        let mut remaining = snapshot.size_bytes();
        loop {
            let read = trireme_system::spawn_blocking(move || (snapshot.read(SNAPSHOT_CHUNK_BYTES), snapshot));
            let (chunk, rest) = read.map_err(task_failure).await?;
            snapshot = rest;
            let Some(blob) = chunk? else { return Ok(()) };
            remaining -= blob.len() as u64;
            let response = SnapshotResponse { header, remaining_bytes: remaining, blob, version: SERVED_VERSION.to_owned() };
            if chunks.send(Ok(response)).await.is_err() {
                return Ok(());
            }
        }
    }
}

#[tonic::async_trait]
impl Maintenance for EtcdServer {
    type SnapshotStream = Pin<Box<dyn Stream<Item = Result<SnapshotResponse, Status>> + Send>>;

    async fn alarm(&self, request: Request<AlarmRequest>) -> Result<Response<AlarmResponse>, Status> {
        let caller = Caller::from_request(&request);
        self.alarms(request.into_inner(), caller).await.map(Response::new).map_err(refuse)
    }

    async fn status(&self, _request: Request<StatusRequest>) -> Result<Response<StatusResponse>, Status> {
        self.read_status().await.map(Response::new).map_err(refuse)
    }

    /// Does nothing: the store frees disk space on its own.
    async fn defragment(&self, request: Request<DefragmentRequest>) -> Result<Response<DefragmentResponse>, Status> {
        Caller::from_request(&request).check_administrator().map_err(refuse)?;
        Ok(Response::new(DefragmentResponse { header: self.header() }))
    }

    async fn hash(&self, request: Request<HashRequest>) -> Result<Response<HashResponse>, Status> {
        Caller::from_request(&request).check_administrator().map_err(refuse)?;
        let HashKvResponse { header, hash, .. } = self.hash_at(0).await.map_err(refuse)?;
        Ok(Response::new(HashResponse { header, hash }))
    }

    async fn hash_kv(&self, request: Request<HashKvRequest>) -> Result<Response<HashKvResponse>, Status> {
        // For administrators only, because it reads the whole store.
        Caller::from_request(&request).check_administrator().map_err(refuse)?;
        self.hash_at(request.into_inner().revision).await.map(Response::new).map_err(refuse)
    }

    async fn snapshot(&self, request: Request<SnapshotRequest>) -> Result<Response<Self::SnapshotStream>, Status> {
        Caller::from_request(&request).check_administrator().map_err(refuse)?;
        let (chunks, responses) = mpsc::channel(MAX_QUEUED_CHUNKS);
        let server = self.clone();
        tokio::spawn(async move {
            let result = tokio::select! {
                result = server.send_snapshot(&chunks) => result,
                () = server.inner.shutdown.cancelled() => Err(StoreError::Unavailable("this member is shutting down".to_owned())),
            };
            if let Err(error) = result {
                // Fails if the client has disconnected.
                let _ = chunks.send(Err(refuse(error))).await;
            }
        });
        Ok(Response::new(Box::pin(ReceiverStream::new(responses))))
    }

    async fn move_leader(&self, request: Request<MoveLeaderRequest>) -> Result<Response<MoveLeaderResponse>, Status> {
        let caller = Caller::from_request(&request);
        self.move_leader_to(request.into_inner().target_id, caller).await.map(Response::new)
    }

    /// Always fails: the store has only one format.
    async fn downgrade(&self, request: Request<DowngradeRequest>) -> Result<Response<DowngradeResponse>, Status> {
        Err(refuse(match request.into_inner().action() {
            DowngradeAction::Validate | DowngradeAction::Enable => EtcdError::InvalidDowngradeTarget,
            DowngradeAction::Cancel => EtcdError::NoDowngrade,
        }))
    }
}

fn task_failure(error: tokio::task::JoinError) -> StoreError {
    StoreError::Failed(error.to_string())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn alarms_have_the_same_text_as_in_etcd() {
        for (kind, text) in [(AlarmKind::Corrupt, "memberID:7 alarm:CORRUPT "), (AlarmKind::NoSpace, "memberID:7 alarm:NOSPACE ")]
        {
            assert_eq!(alarm_text(&Alarm { member_id: 7, kind }), text);
        }
    }
}
