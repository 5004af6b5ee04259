//! The engine of the Raft log on disk: append-only files, called segments, and an index in memory.
//!
//! Each batch becomes one checksummed `frame` at the end of the newest segment: one write and one sync. A deletion is a change in
//! a frame like any other. Nothing is rewritten. The oldest segments are removed once all their rows are deleted, which suits a
//! log and nothing else. So this engine has only the key spaces `meta` and `log`, and no checkpoints.
//!
//! - **Invariant**: a segment is filled with zeros and synced before the manifest lists it, and listed before it gets a frame.
//! - **Invariant**: a segment's file is removed only when the durable manifest does not list it.
//! - **Invariant**: at most one frame is not synced.

mod dir;
mod frame;
mod index;
mod migration;
mod newest;
mod replay;
mod writer;

use std::{
    path::{Path, PathBuf},
    sync::Arc,
};

use bytes::Bytes;
use parking_lot::{Mutex, RwLock};

pub use self::migration::{convert_to_rocksdb, is_in_rocksdb};
use self::{dir::Lock, index::Index, writer::Writer};
pub(crate) use self::{migration::is_in_segments, replay::SegmentReader};
use super::{
    Checkpoint, Durability, Engine, EngineError, Keyspace, Reader, Space, Stage, View, WriteBatch, files, reserve::Reserve, rocks,
};
use crate::format_number::LOG_FORMAT;

/// The engine of a [`crate::log::RaftLog`] on disk. Dropping it closes the log.
pub struct SegmentEngine {
    root: PathBuf,
    writer: Mutex<Writer>,
    /// A view holds the read lock, so no segment is removed under it. Views never wait for a sync.
    index: Arc<RwLock<Index>>,
    reserve: Reserve,
    /// The last field, so that it is dropped last.
    _lock: Lock,
}

impl SegmentEngine {
    /// Opens the log in the directory `path`, or creates one. Converts a log of format 1 first.
    ///
    /// # Errors
    /// [`EngineError::NewerFormat`] and [`EngineError::Corruption`]: the log was not changed. [`EngineError::NoSpace`]: the
    /// caller can try again. [`EngineError::Io`], for example if another process has opened it.
    pub fn open(path: impl AsRef<Path>) -> Result<Self, EngineError> {
        let root = path.as_ref();
        if files::read_format(root, LOG_FORMAT)?.is_none() {
            files::create_dir(root)?;
        }
        let lock = Lock::for_writing(root)?;
        migration::ensure_segments(root)?;
        let mut opened = Writer::open(root);
        let reserve = Reserve::open(root);
        if matches!(opened, Err(EngineError::NoSpace)) && reserve.release() {
            opened = Writer::open(root);
        }
        let writer = opened?;
        // Only now: the segments have been read back, and the directory with its `FORMAT` is synced.
        rocks::dir::remove_all_data(root)?;
        Ok(Self { root: root.to_owned(), index: writer.index(), writer: Mutex::new(writer), reserve, _lock: lock })
    }

    /// Makes sure that the next few MiB need no new file, if the disk has the space. A young log has small segments, so a disk
    /// that another program fills would stop it before its master has handed over the leadership.
    ///
    /// # Errors
    /// When a file cannot be written, for another reason than a full disk.
    pub fn with_room(self) -> Result<Self, EngineError> {
        if self.reserve.space() == Space::Enough {
            self.writer.lock().make_room().or_else(|error| if error == EngineError::NoSpace { Ok(()) } else { Err(error) })?;
        }
        Ok(self)
    }

    /// A full disk only delays this. The next write returns any other error.
    fn remove_old_segments(&self, writer: &mut Writer) {
        if writer.remove_old_segments() == Err(EngineError::NoSpace) && self.reserve.release() {
            let _ = writer.remove_old_segments();
        }
    }
}

impl Engine for SegmentEngine {
    /// If the disk is full, tries again with a small segment, and then with the disk reserve.
    fn write(&self, batch: &WriteBatch, durability: Durability) -> Result<(), EngineError> {
        let mut writer = self.writer.lock();
        let space = self.reserve.space();
        let mut result = writer.write(batch, durability, space);
        if result == Err(EngineError::NoSpace) && space == Space::Enough {
            result = writer.write(batch, durability, Space::Low);
        }
        if result == Err(EngineError::NoSpace) && self.reserve.release() {
            result = writer.write(batch, durability, Space::Exhausted);
        }
        result?;
        self.remove_old_segments(&mut writer);
        Ok(())
    }

    fn get(&self, keyspace: Keyspace, key: &[u8]) -> Result<Option<Bytes>, EngineError> {
        self.index.read().get(keyspace, key)
    }

    fn view(&self, reader: &mut Reader<'_>) -> Result<(), EngineError> {
        reader(&*self.index.read());
        Ok(())
    }

    fn sync(&self) -> Result<(), EngineError> {
        self.writer.lock().sync()
    }

    /// A log has no rows of revisions.
    fn discard_below(&self, _revision: u64) {}

    /// Nothing waits to be flushed.
    fn prepare_checkpoint(&self) -> Result<(), EngineError> {
        Ok(())
    }

    fn checkpoint(&self) -> Result<Box<dyn Checkpoint>, EngineError> {
        Err(frame::unsupported("checkpoints"))
    }

    fn stage(&self) -> Result<Box<dyn Stage>, EngineError> {
        Err(frame::unsupported("checkpoints"))
    }

    fn size_bytes(&self) -> u64 {
        dir::size_bytes(&self.root)
    }

    fn space(&self) -> Space {
        self.reserve.space()
    }

    fn check_space(&self) -> Space {
        // A write in progress does this itself.
        if let Some(mut writer) = self.writer.try_lock() {
            self.remove_old_segments(&mut writer);
        }
        self.reserve.check()
    }
}
