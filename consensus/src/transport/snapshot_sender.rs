//! Sends a snapshot to another member, in chunks. After a broken connection, it continues where it stopped.

use std::{sync::Arc, time::Duration};

use futures::StreamExt;
use openraft::{
    ErrorSubject, ErrorVerb, StorageError,
    errors::{NetworkError, StreamingError, Unreachable},
    raft::SnapshotResponse,
    type_config::alias::SnapshotOf,
};
use tonic::{Code, Status};
use trireme_primitives::member::MemberId;
use trireme_storage::{codec, engine::EngineError, fail_point};

use super::{channel::Client, outgoing_snapshot::OutgoingSnapshot, response_deadline::Unanswered};
use crate::raft::{
    snapshot::{self, SnapshotData},
    types::{TypeConfig, Vote},
    wire::proto::{BeginSnapshotRequest, InstallSnapshotRequest, SnapshotChunk, StatusRequest},
};

const CHUNK_BYTES: usize = 1 << 20;
/// The sender stops after this many attempts in a row without progress. openraft tries again later.
const MAX_FAILED_ATTEMPTS: u32 = 5;
const RETRY_DELAY: Duration = Duration::from_millis(200);
/// How long the receiver may take to install the snapshot, which it has verified before.
const INSTALL_TIMEOUT: Duration = Duration::from_secs(600);

/// Sends a snapshot. The receiver may take `response_timeout` for each chunk.
pub async fn send(
    client: &Client,
    target: MemberId,
    vote: Vote,
    snapshot: SnapshotOf<TypeConfig, SnapshotData>,
    response_timeout: Duration,
) -> Result<SnapshotResponse<TypeConfig>, StreamingError<TypeConfig>> {
    let SnapshotData::Own(machine) = snapshot.snapshot else {
        return Err(NetworkError::from_string("a received snapshot cannot be sent").into());
    };
    let source = trireme_system::spawn_blocking(move || machine.begin_snapshot().map(OutgoingSnapshot::new))
        .await
        .map_err(|error| NetworkError::new(&error))?
        .map_err(|error| NetworkError::new(&error))?;
    // If this member lost the leadership since the send began, its state may contain a newer leader's entries. Sending it under
    // the old term would break Raft.
    let applied = snapshot::applied_state(source.manifest()).map_err(|error| NetworkError::new(&error))?;
    if !applied.is_within(&vote) {
        return Err(NetworkError::from_string("the snapshot is of a later term than its sender").into());
    }
    verify(source.clone()).await?;
    let manifest = codec::encode(source.manifest()).map_err(|error| NetworkError::new(&error))?;
    let id = format!("{}-{}-{}", vote.leader_id.voted_for, vote.leader_id.term, source.manifest().revision);
    let begin = BeginSnapshotRequest { vote: Some((&vote).into()), id: id.clone(), manifest: manifest.into() };
    let size_bytes: u64 = source.files().iter().map(|file| file.size_bytes).sum();
    tracing::info!(peer = %target, snapshot = id, size_bytes, "sending a snapshot");

    let mut progress = Progress::default();
    loop {
        let status = match attempt(client, &begin, &source, response_timeout, &mut progress).await {
            Ok(vote) => return Ok(SnapshotResponse::new(vote)),
            Err(status) => status,
        };
        progress.failed_attempts += 1;
        tracing::warn!(peer = %target, snapshot = id, %status, "failed to send the snapshot; retrying");
        if progress.failed_attempts >= MAX_FAILED_ATTEMPTS {
            return Err(match status.code() {
                Code::Unavailable => Unreachable::new(&status).into(),
                _ => NetworkError::new(&status).into(),
            });
        }
        tokio::time::sleep(RETRY_DELAY).await;
    }
}

/// Preparing a snapshot reads the whole state twice. For a member that is down, the leader would do that again and again.
pub async fn wait_until_answering(client: &Client, response_timeout: Duration) {
    let mut client = client.clone();
    while with_timeout(response_timeout, client.status(StatusRequest {})).await.is_err() {
        tokio::time::sleep(RETRY_DELAY).await;
    }
}

/// Keeps damage from spreading to the receiver. A storage error stops this member, and a sound one then sends its snapshot.
async fn verify(source: Arc<OutgoingSnapshot>) -> Result<(), StreamingError<TypeConfig>> {
    match trireme_system::spawn_blocking(move || source.verify()).await.map_err(|error| NetworkError::new(&error))? {
        Ok(()) => Ok(()),
        Err(error @ EngineError::Corruption(_)) => {
            Err(StorageError::from_io_error(ErrorSubject::Snapshot(None), ErrorVerb::Read, std::io::Error::other(error)).into())
        }
        Err(error) => Err(NetworkError::new(&error).into()),
    }
}

/// How far the receiver is.
#[derive(Default)]
struct Progress {
    received_bytes: u64,
    /// The attempts in a row since the last progress.
    failed_attempts: u32,
}

async fn attempt(
    client: &Client,
    begin: &BeginSnapshotRequest,
    source: &Arc<OutgoingSnapshot>,
    response_timeout: Duration,
    progress: &mut Progress,
) -> Result<Vote, Status> {
    let mut client = client.clone();
    fail_point!("snapshot/send/before");
    let begun = with_timeout(response_timeout, client.begin_snapshot(begin.clone())).await?.into_inner();
    if let Some(higher) = begun.higher_vote {
        return Ok(higher.into());
    }
    let received_bytes: u64 = begun.received.iter().sum();
    if received_bytes > progress.received_bytes {
        *progress = Progress { received_bytes, failed_attempts: 0 };
    }
    let unanswered = Unanswered::default();
    unanswered.record_sent();
    let requested = unanswered.clone();
    let chunks = chunks(begin.id.clone(), source.clone(), begun.received).inspect(move |_| {
        // The connection asks for the next chunk only when the receiver has taken the earlier ones.
        requested.record_response();
        requested.record_sent();
    });
    tokio::select! {
        sent = client.send_snapshot(chunks) => sent?,
        () = unanswered.overdue(response_timeout) => return Err(Status::deadline_exceeded("the member does not accept chunks")),
    };
    fail_point!("snapshot/send/install");
    let install = InstallSnapshotRequest { vote: begin.vote, id: begin.id.clone() };
    let installed = with_timeout(INSTALL_TIMEOUT, client.install_snapshot(install)).await?.into_inner();
    installed.vote.map(Vote::from).ok_or_else(|| Status::internal("the response has no vote"))
}

async fn with_timeout<T>(limit: Duration, call: impl Future<Output = Result<T, Status>>) -> Result<T, Status> {
    let answered = tokio::time::timeout(limit, call).await;
    answered.unwrap_or_else(|_| Err(Status::deadline_exceeded("the member is not responding; its disk may be stalled")))
}

/// The chunks that the receiver lacks. A chunk that cannot be read ends the stream, and the receiver then refuses the incomplete
/// snapshot.
fn chunks(
    id: String,
    source: Arc<OutgoingSnapshot>,
    received: Vec<u64>,
) -> impl futures::Stream<Item = SnapshotChunk> + Send + 'static {
    let start = (0_usize, received.first().copied().unwrap_or(0));
    futures::stream::unfold(start, move |(mut file, mut offset)| {
        let id = id.clone();
        let source = source.clone();
        let received = received.clone();
        async move {
            while source.files().get(file)?.size_bytes <= offset {
                file += 1;
                offset = received.get(file).copied().unwrap_or(0);
            }
            let reader = source.clone();
            let read = move || reader.read_at(&reader.files()[file].name, offset, CHUNK_BYTES);
            let data = match trireme_system::spawn_blocking(read).await {
                Ok(Ok(data)) if !data.is_empty() => data,
                Ok(Ok(_)) => return None,
                Ok(Err(error)) => {
                    tracing::error!(%error, "failed to read the snapshot");
                    return None;
                }
                Err(_) => return None,
            };
            fail_point!("snapshot/send/piece");
            let next = offset + data.len() as u64;
            let chunk = SnapshotChunk { id, file: u32::try_from(file).ok()?, offset, data };
            Some((chunk, (file, next)))
        }
    })
}
