//! Snapshots between members: the data that openraft passes around, and the receiver that collects the chunks.

use std::{io, sync::Arc, time::Duration};

use bytes::Bytes;
use parking_lot::Mutex;
use tokio::time::Instant;
use trireme_storage::{
    engine::{EngineError, Space},
    fail_point,
    snapshot::SnapshotManifest,
    state_machine::{StateMachine, install::SnapshotSink},
    store::StoreError,
};

use crate::raft::{
    records::{self, AppliedState, RecordError},
    wire::proto::SnapshotChunk,
};

/// The data of a snapshot.
pub enum SnapshotData {
    /// The state machine of this member. A checkpoint is made when the snapshot is sent, so that it exists no longer than needed.
    /// It holds at least what the snapshot's metadata says.
    Own(StateMachine),
    /// A complete, verified snapshot that another member sent.
    Received(Box<ReceivedSnapshot>),
}

/// See [`SnapshotData::Received`].
pub struct ReceivedSnapshot {
    pub sink: SnapshotSink,
    pub manifest: SnapshotManifest,
}

/// The applied state that a snapshot holds, by its manifest.
pub fn applied_state(manifest: &SnapshotManifest) -> Result<AppliedState, RecordError> {
    manifest.applied.as_deref().map_or_else(|| Ok(AppliedState::default()), records::decode_applied)
}

/// Why the receiver refuses a chunk or a snapshot.
#[derive(Debug, thiserror::Error)]
pub enum ReceiveError {
    #[error("another chunk of a snapshot is still being written; the disk may be stalled")]
    Busy,
    #[error("no snapshot {0:?} is being received")]
    NotStarted(String),
    #[error("there is no file {0} in the snapshot")]
    NoSuchFile(u32),
    #[error("file {file} continues at {expected}, not at {found}")]
    Offset { file: String, expected: u64, found: u64 },
    #[error("file {0} is longer than the manifest says")]
    TooLong(String),
    #[error("file {0} is not complete")]
    Incomplete(String),
    #[error("the snapshot is damaged and must be sent again: {0}")]
    Damaged(String),
    #[error(transparent)]
    Store(#[from] StoreError),
}

struct PartialSnapshot {
    id: String,
    manifest: SnapshotManifest,
    sink: SnapshotSink,
    /// How many bytes of each file are here.
    received: Vec<u64>,
    /// When the last chunk arrived.
    last_chunk_at: Instant,
}

/// Collects the snapshot that is being sent to this member, one at a time. A newer one replaces an older one that is incomplete.
#[derive(Clone)]
pub struct SnapshotReceiver {
    state_machine: StateMachine,
    partial: Arc<Mutex<Option<PartialSnapshot>>>,
}

impl SnapshotReceiver {
    pub fn new(state_machine: StateMachine) -> Self {
        Self { state_machine, partial: Arc::default() }
    }

    /// Starts to receive a snapshot, or resumes it. Returns how many bytes of each file are here. Blocks.
    pub fn begin(&self, id: &str, manifest: SnapshotManifest) -> Result<Vec<u64>, ReceiveError> {
        // If the disk hung, a lock would leave a waiting thread behind for every attempt of the sender.
        let mut partial = self.partial.try_lock().ok_or(ReceiveError::Busy)?;
        if partial.as_ref().is_none_or(|current| current.id != id || current.manifest != manifest) {
            // The space of the old one must be free before a new one is started.
            *partial = None;
            if self.state_machine.space() != Space::Enough {
                return Err(StoreError::NoSpace.into());
            }
            let received = vec![0; manifest.files.len()];
            let mut sink = self.state_machine.begin_install()?;
            for file in manifest.files.iter().filter(|file| file.size_bytes == 0) {
                sink.write_at(&file.name, 0, &[])?;
            }
            *partial = Some(PartialSnapshot { id: id.to_owned(), manifest, sink, received, last_chunk_at: Instant::now() });
        }
        fail_point!("snapshot/receive/begin");
        Ok(partial.as_ref().map(|current| current.received.clone()).unwrap_or_default())
    }

    /// Writes the next chunk of a file. Blocks.
    pub fn write_chunk(&self, chunk: &SnapshotChunk) -> Result<(), ReceiveError> {
        let mut partial = self.partial.lock();
        let current = partial
            .as_mut()
            .filter(|current| current.id == chunk.id)
            .ok_or_else(|| ReceiveError::NotStarted(chunk.id.clone()))?;
        let position = chunk.file as usize;
        let (Some(file), Some(received)) = (current.manifest.files.get(position), current.received.get_mut(position)) else {
            return Err(ReceiveError::NoSuchFile(chunk.file));
        };
        if chunk.offset != *received {
            return Err(ReceiveError::Offset { file: file.name.clone(), expected: *received, found: chunk.offset });
        }
        let end = chunk.offset + chunk.data.len() as u64;
        if end > file.size_bytes {
            return Err(ReceiveError::TooLong(file.name.clone()));
        }
        if let Err(error) = current.sink.write_at(&file.name, chunk.offset, &chunk.data) {
            // An incomplete snapshot only takes space on a full disk. The leader sends it again when there is space.
            if error == StoreError::NoSpace {
                *partial = None;
            }
            return Err(error.into());
        }
        current.last_chunk_at = Instant::now();
        fail_point!("snapshot/receive/piece");
        *received = end;
        Ok(())
    }

    /// Drops a snapshot of which no chunk has arrived for `limit`: its sender has stopped, or is gone. Blocks.
    pub fn drop_stalled(&self, limit: Duration) {
        // While another call holds the lock, it is making progress.
        let Some(mut partial) = self.partial.try_lock() else { return };
        if let Some(stalled) = partial.take_if(|current| current.last_chunk_at.elapsed() >= limit) {
            tracing::info!(snapshot = stalled.id, "dropped an incomplete snapshot that made no progress");
        }
    }

    /// Returns the complete, verified snapshot. Drops a damaged one, so that it is sent again.
    pub fn finish(&self, id: &str) -> Result<ReceivedSnapshot, ReceiveError> {
        let mut partial = self.partial.lock();
        let current = partial.take_if(|current| current.id == id).ok_or_else(|| ReceiveError::NotStarted(id.to_owned()))?;
        let mut files = current.manifest.files.iter().zip(&current.received);
        if let Some((file, _)) = files.find(|(file, received)| **received != file.size_bytes) {
            let name = file.name.clone();
            *partial = Some(current);
            return Err(ReceiveError::Incomplete(name));
        }
        let PartialSnapshot { mut sink, manifest, .. } = current;
        // Votes and entries wait during the installation, so verify before it.
        sink.verify(&manifest).map_err(|error| match error {
            EngineError::Corruption(reason) => ReceiveError::Damaged(reason),
            other => ReceiveError::Store(other.into()),
        })?;
        fail_point!("snapshot/receive/finish");
        Ok(ReceivedSnapshot { sink, manifest })
    }
}

/// Copies the state of `from` into `to` as a snapshot. Blocks.
pub fn copy(from: &StateMachine, to: &StateMachine) -> io::Result<SnapshotManifest> {
    const CHUNK_BYTES: usize = 1 << 20;
    let source = from.begin_snapshot().map_err(io::Error::other)?;
    let mut sink = to.begin_install().map_err(io::Error::other)?;
    for file in source.files() {
        let mut offset = 0;
        sink.write_at(&file.name, 0, &[]).map_err(io::Error::other)?;
        while offset < file.size_bytes {
            let chunk: Bytes = source.read_at(&file.name, offset, CHUNK_BYTES).map_err(io::Error::other)?;
            sink.write_at(&file.name, offset, &chunk).map_err(io::Error::other)?;
            offset += chunk.len() as u64;
        }
    }
    sink.finish(source.manifest()).map_err(io::Error::other)?;
    Ok(source.manifest().clone())
}

#[cfg(test)]
mod tests {
    use trireme_storage::{
        command::{ApplyBatch, ApplyEntry, Command},
        engine::memory::MemoryEngine,
        model::{Operation, Term, Transaction},
        snapshot::SnapshotSource,
    };

    use super::*;

    fn empty() -> StateMachine {
        StateMachine::open(Arc::new(MemoryEngine::new())).unwrap()
    }

    fn filled() -> StateMachine {
        let machine = empty();
        let put = Transaction { success: vec![Operation::put("key", "x".repeat(1000))], ..Transaction::default() };
        let entries = vec![ApplyEntry { term: Term(1), commands: vec![Command::Transact(put)] }];
        machine.apply(&ApplyBatch { entries, applied: Bytes::from_static(b"opaque") }).unwrap();
        machine
    }

    fn chunk(source: &SnapshotSource, id: &str, file: usize, offset: u64, length: usize) -> SnapshotChunk {
        let data = source.read_at(&source.files()[file].name, offset, length).unwrap();
        SnapshotChunk { id: id.to_owned(), file: u32::try_from(file).unwrap(), offset, data }
    }

    #[test]
    fn an_interrupted_transfer_resumes_where_it_stopped() {
        let from = filled();
        let to = empty();
        let source = from.begin_snapshot().unwrap();
        let receiver = SnapshotReceiver::new(to.clone());
        let manifest = || source.manifest().clone();
        assert!(receiver.begin("one", manifest()).unwrap().iter().all(|received| *received == 0));
        receiver.write_chunk(&chunk(&source, "one", 0, 0, 10)).unwrap();
        assert!(matches!(receiver.finish("one"), Err(ReceiveError::Incomplete(_))));

        // The sender starts again and learns how much is here already. A chunk at another offset is refused.
        assert_eq!(receiver.begin("one", manifest()).unwrap()[0], 10);
        assert!(matches!(receiver.write_chunk(&chunk(&source, "one", 0, 0, 10)), Err(ReceiveError::Offset { expected: 10, .. })));
        assert!(matches!(receiver.write_chunk(&chunk(&source, "other", 0, 10, 10)), Err(ReceiveError::NotStarted(_))));
        for file in 0..source.files().len() {
            let start = if file == 0 { 10 } else { 0 };
            receiver.write_chunk(&chunk(&source, "one", file, start, usize::MAX >> 1)).unwrap();
        }
        let ReceivedSnapshot { mut sink, manifest } = receiver.finish("one").unwrap();
        sink.finish(&manifest).unwrap();
        assert_eq!(to.hash(), from.hash());
        assert_eq!(to.applied(), from.applied());
    }

    #[test]
    fn a_damaged_snapshot_is_refused_and_starts_from_zero() {
        let from = filled();
        let to = empty();
        let source = from.begin_snapshot().unwrap();
        let receiver = SnapshotReceiver::new(to.clone());
        receiver.begin("one", source.manifest().clone()).unwrap();
        for file in 0..source.files().len() {
            let mut damaged = chunk(&source, "one", file, 0, usize::MAX >> 1);
            damaged.data = damaged.data.iter().map(|byte| byte ^ 1).collect();
            receiver.write_chunk(&damaged).unwrap();
        }
        assert!(matches!(receiver.finish("one"), Err(ReceiveError::Damaged(_))));
        assert!(receiver.begin("one", source.manifest().clone()).unwrap().iter().all(|received| *received == 0));
        assert_eq!(to.applied(), None);
    }

    #[test]
    fn a_stalled_transfer_is_dropped() {
        let from = filled();
        let to = empty();
        let source = from.begin_snapshot().unwrap();
        let receiver = SnapshotReceiver::new(to);
        receiver.begin("one", source.manifest().clone()).unwrap();
        receiver.drop_stalled(Duration::from_secs(3600));
        receiver.write_chunk(&chunk(&source, "one", 0, 0, 10)).unwrap();
        receiver.drop_stalled(Duration::ZERO);
        assert!(matches!(receiver.write_chunk(&chunk(&source, "one", 0, 10, 10)), Err(ReceiveError::NotStarted(_))));
    }

    #[test]
    fn a_snapshot_waits_until_the_disk_has_space() {
        let engine = MemoryEngine::new();
        let source = filled().begin_snapshot().unwrap();
        let receiver = SnapshotReceiver::new(StateMachine::open(Arc::new(engine.clone())).unwrap());
        engine.set_space(Space::Low);
        let refused = receiver.begin("one", source.manifest().clone());
        assert!(matches!(refused, Err(ReceiveError::Store(StoreError::NoSpace))));
        engine.set_space(Space::Enough);
        receiver.begin("one", source.manifest().clone()).unwrap();
    }
}
