//! An engine in memory, for tests. Its simulated crashes and power losses keep only synced writes.

use std::{
    collections::BTreeMap,
    ops::{Bound, ControlFlow},
    sync::Arc,
};

use bytes::{BufMut, Bytes};
use imbl::OrdMap;
use parking_lot::{Mutex, MutexGuard};

use super::{
    Checkpoint, CheckpointFile, Durability, Engine, EngineError, Keyspace, Reader, Space, Span, Stage, View, Visit, WriteBatch,
    WriteOperation, check_file_name,
};
use crate::fail_point;

const FILE_NAME: &str = "memory";

/// All key spaces. Clones are cheap, because the maps share their structure.
#[derive(Clone, Default)]
struct Data {
    spaces: [OrdMap<Bytes, Bytes>; Keyspace::ALL.len()],
}

impl Data {
    fn space(&self, keyspace: Keyspace) -> &OrdMap<Bytes, Bytes> {
        &self.spaces[keyspace as usize]
    }

    fn space_mut(&mut self, keyspace: Keyspace) -> &mut OrdMap<Bytes, Bytes> {
        &mut self.spaces[keyspace as usize]
    }

    fn delete_range(&mut self, keyspace: Keyspace, start: &[u8], end: &[u8]) {
        let keys: Vec<Bytes> = bounded(self.space(keyspace), Span { start, end }).map(|(key, _)| key.clone()).collect();
        for key in keys {
            self.space_mut(keyspace).remove(&key);
        }
    }

    fn apply(&mut self, batch: &WriteBatch) {
        for operation in batch.operations() {
            match operation {
                WriteOperation::Put { keyspace, key, value } => {
                    self.space_mut(*keyspace).insert(key.clone(), value.clone());
                }
                WriteOperation::Delete { keyspace, key } => {
                    self.space_mut(*keyspace).remove(key);
                }
                WriteOperation::DeleteRange { keyspace, start, end } => self.delete_range(*keyspace, start, end),
            }
        }
    }

    fn size_bytes(&self) -> u64 {
        self.spaces.iter().flatten().map(|(key, value)| (key.len() + value.len()) as u64).sum()
    }

    /// Encodes all rows: key space, key and value, with their lengths.
    fn to_file(&self) -> Bytes {
        let mut file = Vec::new();
        for keyspace in Keyspace::ALL {
            for (key, value) in self.space(keyspace) {
                file.put_u8(keyspace as u8);
                file.put_u32(key.len() as u32);
                file.put_slice(key);
                file.put_u32(value.len() as u32);
                file.put_slice(value);
            }
        }
        file.into()
    }

    fn from_file(mut file: Bytes) -> Result<Self, EngineError> {
        fn chunk(file: &mut Bytes, length: usize) -> Result<Bytes, EngineError> {
            if file.len() < length {
                return Err(EngineError::Corruption("the snapshot file ends too early".into()));
            }
            Ok(file.split_to(length))
        }
        fn length(file: &mut Bytes) -> Result<usize, EngineError> {
            let raw = chunk(file, 4)?;
            Ok(raw.iter().fold(0, |sum, byte| sum << 8 | usize::from(*byte)))
        }
        let mut data = Self::default();
        while !file.is_empty() {
            let number = chunk(&mut file, 1)?[0];
            let space = data
                .spaces
                .get_mut(usize::from(number))
                .ok_or_else(|| EngineError::Corruption(format!("unknown key space {number}")))?;
            let key_length = length(&mut file)?;
            let key = chunk(&mut file, key_length)?;
            let value_length = length(&mut file)?;
            let value = chunk(&mut file, value_length)?;
            space.insert(key, value);
        }
        Ok(data)
    }
}

fn bounded<'a>(space: &'a OrdMap<Bytes, Bytes>, span: Span<'a>) -> impl Iterator<Item = (&'a Bytes, &'a Bytes)> {
    // The map panics if the start of a range is after its end. So an empty span becomes the range from its end to its end.
    let start = if span.is_empty() { span.end } else { span.start };
    let end = if span.end.is_empty() { Bound::Unbounded } else { Bound::Excluded(span.end) };
    space.range::<_, [u8]>((Bound::Included(start), end))
}

impl View for Data {
    fn get(&self, keyspace: Keyspace, key: &[u8]) -> Result<Option<Bytes>, EngineError> {
        Ok(self.space(keyspace).get(key).cloned())
    }

    fn scan(&self, keyspace: Keyspace, span: Span<'_>, visit: &mut Visit<'_>) -> Result<(), EngineError> {
        for (key, value) in bounded(self.space(keyspace), span) {
            if let ControlFlow::Break(()) = visit(key, value) {
                break;
            }
        }
        Ok(())
    }
}

#[derive(Default)]
struct Inner {
    /// The data that reads see.
    live: Data,
    /// The data that survive a crash, as of the last sync.
    synced: Data,
    /// Writes fail with [`EngineError::NoSpace`] if all keys and values would be larger than this.
    capacity_bytes: Option<u64>,
    /// The number of power losses.
    power_losses: u64,
    /// The space that the engine reports, independently of the capacity.
    space: Space,
    /// The number of next views that will fail.
    failing_views: u32,
    /// See [`MemoryEngine::write_back_every`].
    write_back_interval: Option<u64>,
    /// The number of writes so far.
    writes: u64,
}

/// The engine in memory. Clones share their data.
#[derive(Clone, Default)]
pub struct MemoryEngine {
    inner: Arc<Mutex<Inner>>,
    /// The number of power losses when this handle was created. It stops working at the next one.
    power_losses: u64,
}

impl MemoryEngine {
    pub fn new() -> Self {
        Self::default()
    }

    /// Drops all unsynced writes. Everything that uses the engine must be opened again.
    pub fn crash(&self) {
        let mut inner = self.inner.lock();
        inner.live = inner.synced.clone();
    }

    /// Drops all unsynced writes. All later operations of the existing handles fail. [`MemoryEngine::power_on`] returns a new
    /// handle.
    pub fn cut_power(&self) {
        let mut inner = self.inner.lock();
        inner.live = inner.synced.clone();
        inner.power_losses += 1;
    }

    /// Returns a working handle after [`MemoryEngine::cut_power`].
    pub fn power_on(&self) -> Self {
        Self { inner: self.inner.clone(), power_losses: self.inner.lock().power_losses }
    }

    /// Locks the data. Fails if the power was cut since this handle was created.
    fn access(&self) -> Result<MutexGuard<'_, Inner>, EngineError> {
        let inner = self.inner.lock();
        if inner.power_losses == self.power_losses {
            Ok(inner)
        } else {
            Err(EngineError::Io { context: "the engine in memory".into(), message: "its power was cut".into() })
        }
    }

    /// An independent engine with the data that would survive a crash.
    pub fn copy_synced(&self) -> Self {
        let inner = self.inner.lock();
        let Inner { ref synced, write_back_interval, .. } = *inner;
        let copy = Inner { live: synced.clone(), synced: synced.clone(), write_back_interval, ..Inner::default() };
        Self { inner: Arc::new(Mutex::new(copy)), power_losses: 0 }
    }

    /// Makes the data durable at this interval of writes, as a kernel does by itself. A crash then keeps some of the unsynced
    /// writes.
    pub fn write_back_every(&self, writes: u64) {
        self.inner.lock().write_back_interval = Some(writes);
    }

    /// Sets the size of the simulated disk. `None` means no limit.
    pub fn set_capacity_bytes(&self, capacity_bytes: Option<u64>) {
        self.inner.lock().capacity_bytes = capacity_bytes;
    }

    /// Sets the space that the engine reports. Writes still succeed, as if they used the disk reserve.
    pub fn set_space(&self, space: Space) {
        self.inner.lock().space = space;
    }

    /// Makes the next `count` views fail, as with a faulty disk.
    pub fn fail_views(&self, count: u32) {
        self.inner.lock().failing_views = count;
    }

    /// How many views will still fail after [`MemoryEngine::fail_views`].
    pub fn failing_views(&self) -> u32 {
        self.inner.lock().failing_views
    }
}

impl Engine for MemoryEngine {
    fn write(&self, batch: &WriteBatch, durability: Durability) -> Result<(), EngineError> {
        let mut inner = self.access()?;
        if let Some(capacity) = inner.capacity_bytes {
            let mut next = inner.live.clone();
            next.apply(batch);
            if next.size_bytes() > capacity {
                return Err(EngineError::NoSpace);
            }
        }
        inner.live.apply(batch);
        inner.writes += 1;
        if inner.write_back_interval.is_some_and(|interval| inner.writes.is_multiple_of(interval)) {
            inner.synced = inner.live.clone();
        }
        drop(inner);
        match durability {
            Durability::Sync => self.sync(),
            Durability::NoSync => Ok(()),
        }
    }

    fn get(&self, keyspace: Keyspace, key: &[u8]) -> Result<Option<Bytes>, EngineError> {
        self.access()?.live.get(keyspace, key)
    }

    fn view(&self, reader: &mut Reader<'_>) -> Result<(), EngineError> {
        let mut inner = self.access()?;
        if inner.failing_views > 0 {
            inner.failing_views -= 1;
            return Err(EngineError::Io { context: "the engine in memory".into(), message: "a read failed".into() });
        }
        let snapshot = inner.live.clone();
        drop(inner);
        reader(&snapshot);
        Ok(())
    }

    fn sync(&self) -> Result<(), EngineError> {
        fail_point!("engine/sync/before");
        let mut inner = self.access()?;
        inner.synced = inner.live.clone();
        Ok(())
    }

    fn discard_below(&self, revision: u64) {
        let Ok(mut inner) = self.access() else { return };
        inner.live.delete_range(Keyspace::History, &[], &revision.to_be_bytes());
        let stale: Vec<Bytes> =
            inner.live.space(Keyspace::Versions).keys().filter(|key| super::trailing_revision(key) < revision).cloned().collect();
        for key in stale {
            inner.live.space_mut(Keyspace::Versions).remove(&key);
        }
    }

    fn prepare_checkpoint(&self) -> Result<(), EngineError> {
        Ok(())
    }

    fn checkpoint(&self) -> Result<Box<dyn Checkpoint>, EngineError> {
        let file = self.access()?.live.to_file();
        let files = vec![CheckpointFile { name: FILE_NAME.into(), size_bytes: file.len() as u64 }];
        Ok(Box::new(MemoryCheckpoint { files, file }))
    }

    fn stage(&self) -> Result<Box<dyn Stage>, EngineError> {
        Ok(Box::new(MemoryStage { engine: self.clone(), files: BTreeMap::new() }))
    }

    fn size_bytes(&self) -> u64 {
        self.inner.lock().live.size_bytes()
    }

    fn space(&self) -> Space {
        self.inner.lock().space
    }
}

fn slice_at(file: &Bytes, offset: u64, length: usize) -> Bytes {
    let start = usize::try_from(offset).unwrap_or(usize::MAX).min(file.len());
    file.slice(start..start.saturating_add(length).min(file.len()))
}

struct MemoryCheckpoint {
    files: Vec<CheckpointFile>,
    file: Bytes,
}

impl Checkpoint for MemoryCheckpoint {
    fn verify(&self) -> Result<(), EngineError> {
        Ok(())
    }

    fn files(&self) -> &[CheckpointFile] {
        &self.files
    }

    fn read_at(&self, file: &str, offset: u64, length: usize) -> Result<Bytes, EngineError> {
        if file != FILE_NAME {
            return Err(EngineError::Io { context: format!("snapshot file {file:?}"), message: "no such file".into() });
        }
        Ok(slice_at(&self.file, offset, length))
    }
}

struct MemoryStage {
    engine: MemoryEngine,
    files: BTreeMap<String, Vec<u8>>,
}

impl Stage for MemoryStage {
    fn write_at(&mut self, file: &str, offset: u64, bytes: &[u8]) -> Result<(), EngineError> {
        check_file_name(file)?;
        let content = self.files.entry(file.to_owned()).or_default();
        let start = usize::try_from(offset).map_err(|_| EngineError::NoSpace)?;
        let end = start.checked_add(bytes.len()).ok_or(EngineError::NoSpace)?;
        if content.len() < end {
            content.resize(end, 0);
        }
        content[start..end].copy_from_slice(bytes);
        Ok(())
    }

    fn files(&self) -> Result<Vec<CheckpointFile>, EngineError> {
        Ok(self
            .files
            .iter()
            .map(|(name, content)| CheckpointFile { name: name.clone(), size_bytes: content.len() as u64 })
            .collect())
    }

    fn read_at(&self, file: &str, offset: u64, length: usize) -> Result<Bytes, EngineError> {
        let content = self.files.get(file).map(Vec::as_slice).unwrap_or_default();
        let start = usize::try_from(offset).unwrap_or(usize::MAX).min(content.len());
        Ok(Bytes::copy_from_slice(&content[start..start.saturating_add(length).min(content.len())]))
    }

    fn commit(&mut self, validate: &mut dyn FnMut(&dyn View) -> Result<(), EngineError>) -> Result<(), EngineError> {
        let file =
            self.files.get(FILE_NAME).ok_or_else(|| EngineError::Corruption("the snapshot contains no data file".into()))?;
        let data = Data::from_file(Bytes::copy_from_slice(file))?;
        validate(&data)?;
        let mut inner = self.engine.access()?;
        if inner.capacity_bytes.is_some_and(|capacity| data.size_bytes() > capacity) {
            return Err(EngineError::NoSpace);
        }
        inner.synced = data.clone();
        inner.live = data;
        Ok(())
    }
}
