//! Appends to the log, starts new segments, and removes old ones.

use std::{
    collections::BTreeMap,
    fs::File,
    path::{Path, PathBuf},
    sync::Arc,
    thread::{self, JoinHandle},
};

use parking_lot::RwLock;

use super::{
    dir::{self, Manifest, Segment},
    frame::{self, Header},
    index::Index,
    newest::NewestSegment,
    replay::{self, Replayed},
};
use crate::engine::{Durability, EngineError, Space, WriteBatch, WriteOperation, files};

/// The size of the first segment, and of new ones while space is short. It is far below the smallest disk reserve.
const MIN_SEGMENT_BYTES: usize = 64 << 10;
/// Each segment has twice the size of the one before, up to this. Only a segment for a larger frame exceeds it.
const MAX_SEGMENT_BYTES: usize = 8 << 20;
/// See [`Writer::make_room`].
const ROOM_BYTES: usize = 2 << 20;

/// The next segment, which a thread fills with zeros so that no write waits for that.
struct NextSegment {
    size_bytes: usize,
    creating: JoinHandle<Result<File, EngineError>>,
}

pub(super) struct Writer {
    root: PathBuf,
    index: Arc<RwLock<Index>>,
    closed: Vec<Segment>,
    newest: NewestSegment,
    next: Option<NextSegment>,
    /// Whether rows were deleted since old segments were last removed.
    has_deleted: bool,
    /// After any error but a full disk, nobody knows what the files have. Only the next start finds out.
    failure: Option<EngineError>,
}

impl Drop for Writer {
    fn drop(&mut self) {
        // The thread must not outlive the lock of the directory.
        self.take_next();
    }
}

impl Writer {
    /// Writes the files of an empty log.
    pub fn create(root: &Path) -> Result<(), EngineError> {
        let newest = Segment { number: 1, size_bytes: MIN_SEGMENT_BYTES, used_bytes: 0 };
        dir::create_segment(root, newest.number, newest.size_bytes)?;
        Manifest { closed: Vec::new(), newest, meta: BTreeMap::new() }.write(root)
    }

    /// Opens the log. The caller must hold the lock of the directory. Changes nothing if the log is damaged.
    pub fn open(root: &Path) -> Result<Self, EngineError> {
        let Replayed { index, closed, newest, tail } = replay::replay(root)?;
        // An earlier process may have ended between a rename and the sync of the directory.
        files::sync_dir(root)?;
        dir::remove_other_segments(root, &[closed.as_slice(), &[newest]].concat())?;
        Ok(Self {
            root: root.to_owned(),
            index: Arc::new(RwLock::new(index)),
            closed,
            newest: NewestSegment::resume(root, newest, &tail)?,
            next: None,
            has_deleted: true,
            failure: None,
        })
    }

    pub fn index(&self) -> Arc<RwLock<Index>> {
        Arc::clone(&self.index)
    }

    /// Writes a batch as one frame. Unless `space` is enough, a new segment is as small as possible.
    pub fn write(&mut self, batch: &WriteBatch, durability: Durability, space: Space) -> Result<(), EngineError> {
        let mut frame = frame::encode(batch)?;
        let header = Header::of(&frame);
        self.unless_failed(|writer| {
            if frame.len() > writer.newest.free_bytes() {
                writer.start_segment(frame.len(), space)?;
            }
            let position = writer.newest.append(&mut frame, &header, durability)?;
            writer.index.write().apply(&frame, &header, position)
        })?;
        self.has_deleted |= batch.operations().iter().any(|operation| !matches!(operation, WriteOperation::Put { .. }));
        if space == Space::Enough {
            self.prepare_next();
        }
        Ok(())
    }

    /// Starts a larger segment, unless the newest one has [`ROOM_BYTES`] left.
    pub fn make_room(&mut self) -> Result<(), EngineError> {
        if self.newest.free_bytes() >= ROOM_BYTES {
            return Ok(());
        }
        self.unless_failed(|writer| writer.start_segment(2 * ROOM_BYTES, Space::Enough))
    }

    pub fn sync(&mut self) -> Result<(), EngineError> {
        self.unless_failed(|writer| writer.newest.write_withheld_headers())
    }

    /// Removes the oldest segments, as far as all their rows are deleted.
    pub fn remove_old_segments(&mut self) -> Result<(), EngineError> {
        if !self.has_deleted {
            return Ok(());
        }
        self.unless_failed(|writer| {
            let oldest_needed = writer.index.read().oldest_segment().unwrap_or(u64::MAX);
            let count = writer.closed.partition_point(|segment| segment.number < oldest_needed);
            if count > 0 {
                writer.write_manifest(writer.closed[count..].to_vec(), writer.newest.segment())?;
            }
            writer.has_deleted = false;
            for segment in writer.closed.drain(..count) {
                if let Err(error) = files::remove_file(&dir::segment_path(&writer.root, segment.number)) {
                    tracing::warn!(%error, "failed to remove a purged segment of the log; retrying at the next start");
                }
            }
            Ok(())
        })
    }

    fn unless_failed(&mut self, change: impl FnOnce(&mut Self) -> Result<(), EngineError>) -> Result<(), EngineError> {
        if let Some(failure) = &self.failure {
            return Err(failure.clone());
        }
        self.index.read().check()?;
        let result = change(self);
        self.failure = result.clone().err().filter(|error| *error != EngineError::NoSpace);
        result
    }

    fn write_manifest(&mut self, closed: Vec<Segment>, newest: Segment) -> Result<(), EngineError> {
        self.newest.write_withheld_headers()?;
        let meta = self.index.read().meta().clone();
        Manifest { closed, newest, meta }.write(&self.root)
    }

    fn next_size_bytes(&self) -> usize {
        (2 * self.newest.segment().size_bytes).min(MAX_SEGMENT_BYTES)
    }

    /// Starts to create the next segment once the newest one is half full.
    fn prepare_next(&mut self) {
        let newest = self.newest.segment();
        if self.next.is_some() || newest.used_bytes < newest.size_bytes / 2 {
            return;
        }
        let root = self.root.clone();
        let size_bytes = self.next_size_bytes();
        let create = move || dir::create_segment(&root, newest.number + 1, size_bytes);
        // Without a thread, the write that needs the segment creates it.
        let spawned = thread::Builder::new().name("log-segment".to_owned()).spawn(create);
        self.next = spawned.ok().map(|creating| NextSegment { size_bytes, creating });
    }

    /// Waits for the next segment, and returns it with its size. `None` if it was not created.
    fn take_next(&mut self) -> Option<(File, usize)> {
        let next = self.next.take()?;
        Some((next.creating.join().ok()?.ok()?, next.size_bytes))
    }

    /// Closes the newest segment, and starts one with at least `needed_bytes`.
    fn start_segment(&mut self, needed_bytes: usize, space: Space) -> Result<(), EngineError> {
        let number = self.newest.segment().number + 1;
        let (file, size_bytes) = match self.take_next().filter(|(_, size_bytes)| *size_bytes >= needed_bytes) {
            Some(prepared) => prepared,
            None => {
                let wanted_bytes = if space == Space::Enough { self.next_size_bytes() } else { MIN_SEGMENT_BYTES };
                let size_bytes = wanted_bytes.max(needed_bytes);
                (dir::create_segment(&self.root, number, size_bytes)?, size_bytes)
            }
        };
        let segment = Segment { number, size_bytes, used_bytes: 0 };
        let closed = [self.closed.as_slice(), &[self.newest.segment()]].concat();
        let listed = self.write_manifest(closed.clone(), segment);
        if listed == Err(EngineError::NoSpace) {
            files::remove_file(&dir::segment_path(&self.root, number))?;
        }
        listed?;
        self.closed = closed;
        self.newest = NewestSegment::new(&self.root, segment, file);
        Ok(())
    }
}
