//! Converts a log from format 1, a RocksDB database, to segments, and back.
//!
//! Both directions copy the rows to new files beside the old ones, sync them, replace the file `FORMAT`, and then remove the old
//! files. `FORMAT` alone says which files are the log, so a crash at any step loses nothing.

use std::{fs, ops::ControlFlow, path::Path};

use bytes::Bytes;

use super::{
    dir::{self, Lock, Manifest},
    replay,
    writer::Writer,
};
use crate::{
    engine::{
        self, Durability, Engine, EngineError, Keyspace, Space, Span, View, WriteBatch,
        files::{self, io_error},
        rocks::{self, RocksEngine, RocksOptions},
    },
    format_number::{FORMAT, LOG_FORMAT},
};

/// About this many bytes of rows are copied with one write.
const BATCH_BYTES: usize = 1 << 20;

/// Whether the directory has a log in format 1.
///
/// # Errors
/// [`EngineError::NewerFormat`], or if the format cannot be read.
pub fn is_in_rocksdb(root: &Path) -> Result<bool, EngineError> {
    Ok(!is_in_segments(root)? && rocks::dir::has_data(root)?)
}

pub(crate) fn is_in_segments(root: &Path) -> Result<bool, EngineError> {
    Ok(files::read_format(root, LOG_FORMAT)? == Some(LOG_FORMAT))
}

/// Gives the directory a log in segments, unless it has one. The caller must hold its lock.
pub(super) fn ensure_segments(root: &Path) -> Result<(), EngineError> {
    if is_in_segments(root)? {
        return Ok(());
    }
    if !rocks::dir::has_data(root)? {
        // Segments are never replaced by an empty log, whatever has happened to `FORMAT`.
        if !Manifest::exists(root) {
            Writer::create(root)?;
        }
        return files::write_format(root, LOG_FORMAT);
    }
    // It stays open until the switch: an earlier version knows only RocksDB's lock.
    let old = RocksEngine::open(root, RocksOptions::for_log())?;
    dir::remove_log(root)?;
    if let Err(error) = copy_to_segments(&old, root) {
        // A partial copy would use the scarce space.
        dir::remove_log(root)?;
        return Err(error);
    }
    files::write_format(root, LOG_FORMAT)?;
    tracing::info!(path = %root.display(), format = LOG_FORMAT, "converted the raft log");
    Ok(())
}

fn copy_to_segments(old: &RocksEngine, root: &Path) -> Result<(), EngineError> {
    Writer::create(root)?;
    let mut writer = Writer::open(root)?;
    engine::read(old, |view| copy_rows(view, |batch| writer.write(batch, Durability::Sync, Space::Enough)))
}

/// Converts a log to format 1, which earlier versions open. Does nothing unless the directory has a log in segments.
///
/// # Errors
/// If the log is in use or damaged, or the disk is full. The directory then has the whole log in one of the two formats.
pub fn convert_to_rocksdb(root: &Path) -> Result<(), EngineError> {
    if !is_in_segments(root)? {
        return Ok(());
    }
    let _lock = Lock::for_writing(root)?;
    // Another process may have converted it before this one got the lock.
    if !is_in_segments(root)? {
        return Ok(());
    }
    let replayed = replay::replay(root)?;
    files::sync_dir(root)?;
    rocks::dir::remove_all_data(root)?;
    if let Err(error) = copy_to_rocksdb(&replayed.index, root) {
        rocks::dir::remove_all_data(root)?;
        return Err(error);
    }
    files::write_format(root, FORMAT)?;
    dir::remove_log(root)
}

/// RocksDB's engine refuses a directory of a later format, so its database is written one level down and then moved.
fn copy_to_rocksdb(log: &dyn View, root: &Path) -> Result<(), EngineError> {
    let stage = rocks::dir::conversion_path(root);
    let new = RocksEngine::open(&stage, RocksOptions::for_log())?;
    copy_rows(log, |batch| new.write(batch, Durability::Sync))?;
    drop(new);
    let data = rocks::dir::data_path(&stage, rocks::dir::current_data(&stage)?);
    let target = rocks::dir::data_path(root, rocks::dir::current_data(root)?);
    fs::rename(&data, target).map_err(io_error("cannot move", &data))?;
    files::sync_dir(&stage)?;
    files::sync_dir(root)?;
    fs::remove_dir_all(&stage).map_err(io_error("cannot remove", &stage))
}

fn copy_rows(from: &dyn View, mut write: impl FnMut(&WriteBatch) -> Result<(), EngineError>) -> Result<(), EngineError> {
    let mut batch = WriteBatch::new();
    let mut batch_bytes = 0;
    for keyspace in [Keyspace::Meta, Keyspace::Log] {
        let mut written = Ok(());
        from.scan(keyspace, Span::ALL, &mut |key, value| {
            batch.put(keyspace, Bytes::copy_from_slice(key), Bytes::copy_from_slice(value));
            batch_bytes += key.len() + value.len();
            if batch_bytes >= BATCH_BYTES {
                written = write(&std::mem::take(&mut batch));
                batch_bytes = 0;
            }
            if written.is_ok() { ControlFlow::Continue(()) } else { ControlFlow::Break(()) }
        })?;
        written?;
    }
    write(&batch)
}
