//! The interface of the key-value engine under the store.
//!
//! [`rocks::RocksEngine`] keeps the state on disk, and [`segments::SegmentEngine`] the Raft log. Tests use
//! [`memory::MemoryEngine`] for both, whose [`crash`](memory::MemoryEngine::crash) drops unsynced writes.

mod files;
pub mod memory;
mod reserve;
pub mod rocks;
pub mod segments;

use std::ops::ControlFlow;

use bytes::Bytes;

/// The separate, ordered key spaces of an engine. In RocksDB, they are column families.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Keyspace {
    /// Single records: format, identity, applied record, head of the state, metadata of the log.
    Meta,
    /// The current value of each key.
    Current,
    /// One row for each change, by revision, with the data to undo it.
    History,
    /// One row for each change, by key and revision. See [`Engine::discard_below`].
    Versions,
    /// Leases and their keys.
    Leases,
    /// The records of the Raft log, by index.
    Log,
}

impl Keyspace {
    pub const ALL: [Self; 6] = [Self::Meta, Self::Current, Self::History, Self::Versions, Self::Leases, Self::Log];

    /// The name of the column family.
    pub fn name(self) -> &'static str {
        match self {
            Self::Meta => "meta",
            Self::Current => "current",
            Self::History => "history",
            Self::Versions => "versions",
            Self::Leases => "leases",
            Self::Log => "log",
        }
    }
}

/// Whether a write waits until it is on disk.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Durability {
    /// Once the call returns, this write and all earlier ones survive a power loss.
    Sync,
    /// The write survives the end of the process. A power loss can drop it, together with all later writes.
    NoSync,
}

/// The free space on an engine's disk.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
#[repr(u8)]
pub enum Space {
    #[default]
    Enough,
    /// Little space is left: enough for pending operations, and for those that free space.
    Low,
    /// A write found no space. The disk reserve is in use.
    Exhausted,
}

impl Space {
    /// The inverse of `as u8`. An unknown level counts as [`Space::Exhausted`].
    pub fn from_level(level: u8) -> Self {
        match level {
            0 => Self::Enough,
            1 => Self::Low,
            _ => Self::Exhausted,
        }
    }
}

#[derive(Clone, Debug, thiserror::Error, PartialEq, Eq)]
pub enum EngineError {
    /// The disk is full. Reads still work. Writes work again when there is space.
    #[error("no space left on device")]
    NoSpace,
    #[error("{context}: {message}")]
    Io { context: String, message: String },
    #[error("the stored data are corrupt: {0}")]
    Corruption(String),
    /// A newer version of Trireme wrote the data. Nothing was changed.
    #[error("storage was written by a newer version of trireme: its format is {found}, this version knows up to {supported}")]
    NewerFormat { found: u32, supported: u32 },
    /// The data belong to another cluster, or have another purpose.
    #[error("storage belongs to {found:?}, not to {expected:?}")]
    Foreign { found: String, expected: String },
}

impl EngineError {
    /// Converts an I/O error. A full disk becomes [`EngineError::NoSpace`].
    pub fn io(context: impl Into<String>, error: &std::io::Error) -> Self {
        match error.kind() {
            std::io::ErrorKind::StorageFull | std::io::ErrorKind::QuotaExceeded => Self::NoSpace,
            _ => Self::Io { context: context.into(), message: error.to_string() },
        }
    }
}

/// One change inside a [`WriteBatch`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum WriteOperation {
    Put {
        keyspace: Keyspace,
        key: Bytes,
        value: Bytes,
    },
    Delete {
        keyspace: Keyspace,
        key: Bytes,
    },
    /// Deletes all keys from `start` up to `end`, without `end`.
    DeleteRange {
        keyspace: Keyspace,
        start: Bytes,
        end: Bytes,
    },
}

/// Changes that are applied in order and atomically.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct WriteBatch {
    operations: Vec<WriteOperation>,
}

impl WriteBatch {
    pub fn new() -> Self {
        Self::default()
    }

    pub fn put(&mut self, keyspace: Keyspace, key: impl Into<Bytes>, value: impl Into<Bytes>) {
        self.operations.push(WriteOperation::Put { keyspace, key: key.into(), value: value.into() });
    }

    pub fn delete(&mut self, keyspace: Keyspace, key: impl Into<Bytes>) {
        self.operations.push(WriteOperation::Delete { keyspace, key: key.into() });
    }

    /// The second half of the changes, then the first half. For a planted bug.
    pub(crate) fn halves(&self) -> Vec<Self> {
        let (first, last) = self.operations.split_at(self.operations.len() / 2);
        [last, first].map(|half| Self { operations: half.to_vec() }).into()
    }

    /// Deletes all keys from `start` up to `end`, without `end`. Deletes nothing if `end` is not after `start`.
    pub fn delete_range(&mut self, keyspace: Keyspace, start: impl Into<Bytes>, end: impl Into<Bytes>) {
        let start = start.into();
        let end = end.into();
        if start < end {
            self.operations.push(WriteOperation::DeleteRange { keyspace, start, end });
        }
    }

    /// Adds the changes of `other` after those of this batch.
    pub fn append(&mut self, mut other: Self) {
        self.operations.append(&mut other.operations);
    }

    pub fn operations(&self) -> &[WriteOperation] {
        &self.operations
    }

    pub fn is_empty(&self) -> bool {
        self.operations.is_empty()
    }
}

/// The keys of an engine from `start` up to `end`, without `end`. An empty `end` means "to the end of the key space".
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Span<'a> {
    pub start: &'a [u8],
    pub end: &'a [u8],
}

impl Span<'_> {
    pub const ALL: Span<'static> = Span { start: &[], end: &[] };

    /// Whether no key can be in the span.
    pub fn is_empty(&self) -> bool {
        !self.end.is_empty() && self.start >= self.end
    }
}

/// A scan calls it for each key and value, in key order, until it breaks.
pub type Visit<'a> = dyn FnMut(&[u8], &[u8]) -> ControlFlow<()> + 'a;

/// A consistent snapshot of an engine's data.
pub trait View {
    fn get(&self, keyspace: Keyspace, key: &[u8]) -> Result<Option<Bytes>, EngineError>;

    /// Visits the keys of `span` in order.
    fn scan(&self, keyspace: Keyspace, span: Span<'_>, visit: &mut Visit<'_>) -> Result<(), EngineError>;
}

/// The function that [`Engine::view`] calls.
pub type Reader<'a> = dyn FnMut(&dyn View) + 'a;

/// A file of a checkpoint.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CheckpointFile {
    /// Unique within the checkpoint; no path separators.
    pub name: String,
    pub size_bytes: u64,
}

/// A consistent snapshot of an engine's data, as files that do not change. Dropping it deletes the files.
pub trait Checkpoint: Send + Sync {
    /// Checks the files against the checksums that the engine wrote with them. This reads all of them.
    fn verify(&self) -> Result<(), EngineError>;

    fn files(&self) -> &[CheckpointFile];

    /// Reads `length` bytes from `offset`, or fewer at the end of the file.
    fn read_at(&self, file: &str, offset: u64, length: usize) -> Result<Bytes, EngineError>;
}

/// Collects the files of a checkpoint before they replace an engine's data. Dropping it deletes the files.
pub trait Stage: Send {
    /// Writes a chunk of a file. Chunks can arrive in any order, and more than once.
    fn write_at(&mut self, file: &str, offset: u64, bytes: &[u8]) -> Result<(), EngineError>;

    /// The files written so far.
    fn files(&self) -> Result<Vec<CheckpointFile>, EngineError>;

    /// Reads from a written file, to verify it.
    fn read_at(&self, file: &str, offset: u64, length: usize) -> Result<Bytes, EngineError>;

    /// Makes the files durable, so that [`Stage::commit`] takes less time.
    fn sync(&self) -> Result<(), EngineError> {
        Ok(())
    }

    /// Opens the staged data, passes them to `validate`, and replaces the engine's data with them, durably and atomically. After
    /// an error or a crash the engine has either all of the old data or all of the new data. After [`EngineError::NoSpace`] the
    /// staged files are still there, and the caller can try again.
    fn commit(&mut self, validate: &mut dyn FnMut(&dyn View) -> Result<(), EngineError>) -> Result<(), EngineError>;
}

/// An ordered key-value store with atomic batches. All calls block.
pub trait Engine: Send + Sync + 'static {
    /// Applies the whole batch. After an error, later reads of this process see nothing of it.
    fn write(&self, batch: &WriteBatch, durability: Durability) -> Result<(), EngineError>;

    fn get(&self, keyspace: Keyspace, key: &[u8]) -> Result<Option<Bytes>, EngineError>;

    /// Calls `reader` with a consistent snapshot. The reader must not call the engine. [`read`] is easier to use.
    fn view(&self, reader: &mut Reader<'_>) -> Result<(), EngineError>;

    /// Makes all earlier writes durable.
    fn sync(&self) -> Result<(), EngineError>;

    /// Allows the engine to delete rows of revisions below this one from [`Keyspace::History`] (the revision is the first 8 bytes
    /// of the key, big-endian) and [`Keyspace::Versions`] (the last 8 bytes). It can do so at any time, and existing views lose
    /// these rows, too.
    fn discard_below(&self, revision: u64);

    /// Does the slow part of a checkpoint in advance, so that the next checkpoint is fast.
    fn prepare_checkpoint(&self) -> Result<(), EngineError>;

    fn checkpoint(&self) -> Result<Box<dyn Checkpoint>, EngineError>;

    /// Starts to replace the engine's data with those of a checkpoint.
    fn stage(&self) -> Result<Box<dyn Stage>, EngineError>;

    /// True if a caller waits for exclusive access, to reopen the engine. New reads wait until it is done, so long reads should
    /// stop.
    fn exclusive_access_requested(&self) -> bool {
        false
    }

    /// The size of the data on disk.
    fn size_bytes(&self) -> u64;

    /// The free space as of the last check. Does not block.
    fn space(&self) -> Space {
        Space::Enough
    }

    /// Checks the free space, and restores the disk reserve if it was used and there is enough space again.
    fn check_space(&self) -> Space {
        self.space()
    }
}

/// Calls `reader` with a consistent snapshot of the engine and returns its result.
pub fn read<T, E>(engine: &dyn Engine, reader: impl FnOnce(&dyn View) -> Result<T, E>) -> Result<T, E>
where
    E: From<EngineError>,
{
    let mut reader = Some(reader);
    let mut result = None;
    engine.view(&mut |view| {
        if let Some(reader) = reader.take() {
            result = Some(reader(view));
        }
    })?;
    result.unwrap_or_else(|| Err(EngineError::Corruption("the engine gave no view".into()).into()))
}

/// Checks the name of a checkpoint file. Names come from the network, and must not point outside the directory.
pub(crate) fn check_file_name(name: &str) -> Result<(), EngineError> {
    let ok = !name.is_empty()
        && name.len() <= 200
        && !name.starts_with('.')
        && name.bytes().all(|byte| byte.is_ascii_alphanumeric() || matches!(byte, b'-' | b'_' | b'.'));
    if ok { Ok(()) } else { Err(EngineError::Corruption(format!("{name:?} cannot name a file of a snapshot"))) }
}

/// The revision at the end of a key in [`Keyspace::Versions`]. A key that is too short gets the highest revision.
pub(crate) fn trailing_revision(key: &[u8]) -> u64 {
    key.last_chunk::<8>().map_or(u64::MAX, |raw| u64::from_be_bytes(*raw))
}
