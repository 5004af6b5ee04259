//! The files in the directory of the log.
//!
//! ```text
//! FORMAT      the number of the format; checked before anything is changed
//! LOCK        locked by the process that has the log open
//! reserve     the disk reserve
//! MANIFEST    the list of the segments, and the rows of the key space `meta`
//! N.segment   frames, then zeros; removed at the next start if the manifest does not list it
//! ```

use std::{
    collections::BTreeMap,
    fs::{self, File, TryLockError},
    io::{self, Write},
    path::{Path, PathBuf},
};

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use crate::{
    codec,
    engine::{
        EngineError,
        files::{self, io_error},
    },
};

const LOCK_FILE: &str = "LOCK";
const MANIFEST_FILE: &str = "MANIFEST";
const SEGMENT_EXTENSION: &str = "segment";
const ZEROS_PER_WRITE_BYTES: usize = 64 << 10;
/// A sync of the log may have to wait for this many zeros of the next segment.
const ZEROS_PER_SYNC_BYTES: usize = 1 << 20;

/// The error for a file that does not have what was written to it.
pub(super) fn damage(path: &Path, what: &str) -> EngineError {
    EngineError::Corruption(format!("{} {what}; replace this master, or restore a snapshot", path.display()))
}

/// Keeps other processes out of the directory until it is dropped.
pub(super) struct Lock(File);

impl Lock {
    pub fn for_writing(root: &Path) -> Result<Self, EngineError> {
        let path = root.join(LOCK_FILE);
        let file = File::options().write(true).create(true).truncate(false).open(&path);
        Self::take(root, file.map_err(io_error("cannot open", &path))?, File::try_lock)
    }

    /// Changes nothing. `None` if the directory has no file to lock.
    pub fn for_reading(root: &Path) -> Result<Option<Self>, EngineError> {
        let path = root.join(LOCK_FILE);
        match File::open(&path) {
            Ok(file) => Self::take(root, file, File::try_lock_shared).map(Some),
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
            Err(error) => Err(io_error("cannot open", &path)(error)),
        }
    }

    fn take(root: &Path, file: File, try_lock: fn(&File) -> Result<(), TryLockError>) -> Result<Self, EngineError> {
        match try_lock(&file) {
            Ok(()) => Ok(Self(file)),
            Err(TryLockError::WouldBlock) => Err(EngineError::Io {
                context: format!("cannot open {}", root.display()),
                message: "it is in use by another process".into(),
            }),
            Err(TryLockError::Error(error)) => Err(io_error("cannot lock", root)(error)),
        }
    }
}

impl Drop for Lock {
    fn drop(&mut self) {
        // Closing is not enough: a child that another thread is starting shares the file for a moment.
        let _ = self.0.unlock();
    }
}

#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(super) struct Segment {
    pub number: u64,
    /// The size of the file. It never changes.
    pub size_bytes: usize,
    /// Where the frames end. The newest segment can have more frames than the manifest knows of.
    pub used_bytes: usize,
}

/// Says which segments make up the log, so that a missing or shortened one is noticed.
#[derive(Serialize, Deserialize)]
pub(super) struct Manifest {
    /// The segments that are no longer written to, oldest first.
    pub closed: Vec<Segment>,
    pub newest: Segment,
    /// The rows as of this manifest. They outlive the segments that they were written to.
    pub meta: BTreeMap<Bytes, Bytes>,
}

impl Manifest {
    pub fn exists(root: &Path) -> bool {
        root.join(MANIFEST_FILE).exists()
    }

    pub fn read(root: &Path) -> Result<Self, EngineError> {
        let path = root.join(MANIFEST_FILE);
        let bytes = files::read_file(&path)?.ok_or_else(|| damage(&path, "is missing"))?;
        codec::decode(&bytes).map_err(|_| damage(&path, "is damaged"))
    }

    /// Replaces the file durably. After [`EngineError::NoSpace`], the old one is still valid. After other errors, either may be.
    pub fn write(&self, root: &Path) -> Result<(), EngineError> {
        let bytes = codec::encode(self).map_err(|error| EngineError::Corruption(format!("the manifest of the log: {error}")))?;
        files::swap_file(root, MANIFEST_FILE, &bytes)?;
        files::sync_dir(root).map_err(|error| match error {
            EngineError::NoSpace => {
                EngineError::Io { context: format!("cannot sync {}", root.display()), message: error.to_string() }
            }
            other => other,
        })
    }
}

pub(super) fn segment_path(root: &Path, number: u64) -> PathBuf {
    root.join(format!("{number:010}.{SEGMENT_EXTENSION}"))
}

fn is_segment(path: &Path) -> bool {
    path.extension().is_some_and(|extension| extension == SEGMENT_EXTENSION)
}

pub(super) fn size_bytes(root: &Path) -> u64 {
    files::size_of_files(root, is_segment)
}

/// Creates a segment of zeros, durably. After an error, there is no such file.
///
/// A sync of blocks that were written before need not change the file's metadata. On ext4, it takes half the time of a sync that
/// makes the file grow or that fills the blocks of `fallocate`.
pub(super) fn create_segment(root: &Path, number: u64, size_bytes: usize) -> Result<File, EngineError> {
    let path = segment_path(root, number);
    let created = create_zeroed(&path, size_bytes)
        .map_err(io_error("cannot create", &path))
        .and_then(|file| files::sync_dir(root).map(|()| file));
    created.inspect_err(|_| drop(fs::remove_file(&path)))
}

/// Removes the files of all segments but those in `kept`.
pub(super) fn remove_other_segments(root: &Path, kept: &[Segment]) -> Result<(), EngineError> {
    let kept: Vec<PathBuf> = kept.iter().map(|segment| segment_path(root, segment.number)).collect();
    for entry in fs::read_dir(root).map_err(io_error("cannot list", root))? {
        let path = entry.map_err(io_error("cannot list", root))?.path();
        if is_segment(&path) && !kept.contains(&path) {
            files::remove_file(&path)?;
        }
    }
    Ok(())
}

/// Removes the manifest and all segments.
pub(super) fn remove_log(root: &Path) -> Result<(), EngineError> {
    files::remove_file(&root.join(MANIFEST_FILE))?;
    remove_other_segments(root, &[])
}

fn create_zeroed(path: &Path, size_bytes: usize) -> std::io::Result<File> {
    let mut file = File::create(path)?;
    let zeros = vec![0; ZEROS_PER_WRITE_BYTES];
    let mut written = 0;
    while written < size_bytes {
        let length = zeros.len().min(size_bytes - written);
        file.write_all(&zeros[..length])?;
        written += length;
        if written == size_bytes || written.is_multiple_of(ZEROS_PER_SYNC_BYTES) {
            file.sync_all()?;
        }
    }
    Ok(file)
}
