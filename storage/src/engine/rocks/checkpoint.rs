//! Checkpoints of a RocksDB engine: reading one, and receiving one.

use std::{
    collections::BTreeMap,
    fs::{self, File, OpenOptions},
    os::unix::fs::FileExt,
    path::{Path, PathBuf},
    sync::Arc,
};

use bytes::Bytes;

use super::{RocksOptions, database::Database, reader};
use crate::engine::{
    Checkpoint, CheckpointFile, EngineError, Stage, View, check_file_name,
    files::{io_error, sync_dir},
};

fn read_chunk(file: &File, path: &Path, offset: u64, length: usize) -> Result<Bytes, EngineError> {
    let mut chunk = vec![0; length];
    let mut filled = 0;
    while filled < length {
        let read = file.read_at(&mut chunk[filled..], offset + filled as u64).map_err(io_error("cannot read", path))?;
        if read == 0 {
            break;
        }
        filled += read;
    }
    chunk.truncate(filled);
    Ok(chunk.into())
}

/// Dropping it removes the directory.
struct TemporaryDir(PathBuf);

impl Drop for TemporaryDir {
    fn drop(&mut self) {
        if let Err(error) = fs::remove_dir_all(&self.0)
            && error.kind() != std::io::ErrorKind::NotFound
        {
            tracing::warn!(path = %self.0.display(), %error, "failed to remove a temporary directory");
        }
    }
}

/// A directory with hard links to the database's files.
pub(super) struct RocksCheckpoint {
    dir: TemporaryDir,
    files: Vec<CheckpointFile>,
    options: RocksOptions,
}

impl RocksCheckpoint {
    /// Takes ownership of a checkpoint directory that RocksDB created.
    pub fn new(path: PathBuf, options: RocksOptions) -> Result<Self, EngineError> {
        let dir = TemporaryDir(path);
        let mut files = Vec::new();
        for entry in fs::read_dir(&dir.0).map_err(io_error("cannot list", &dir.0))? {
            let entry = entry.map_err(io_error("cannot list", &dir.0))?;
            let name = entry.file_name().to_string_lossy().into_owned();
            check_file_name(&name)?;
            let size_bytes = entry.metadata().map_err(io_error("cannot read", &entry.path()))?.len();
            files.push(CheckpointFile { name, size_bytes });
        }
        files.sort_by(|left, right| left.name.cmp(&right.name));
        Ok(Self { dir, files, options })
    }
}

impl Checkpoint for RocksCheckpoint {
    fn verify(&self) -> Result<(), EngineError> {
        reader::read_all_rows(&self.dir.0, &self.options)
    }

    fn files(&self) -> &[CheckpointFile] {
        &self.files
    }

    fn read_at(&self, file: &str, offset: u64, length: usize) -> Result<Bytes, EngineError> {
        check_file_name(file)?;
        let path = self.dir.0.join(file);
        let opened = File::open(&path).map_err(io_error("cannot open", &path))?;
        read_chunk(&opened, &path, offset, length)
    }
}

/// A directory for the files of a received checkpoint.
pub(super) struct RocksStage {
    database: Arc<Database>,
    dir: TemporaryDir,
    files: BTreeMap<String, File>,
}

impl RocksStage {
    pub fn new(database: Arc<Database>, path: PathBuf) -> Result<Self, EngineError> {
        fs::create_dir(&path).map_err(io_error("cannot create", &path))?;
        Ok(Self { database, dir: TemporaryDir(path), files: BTreeMap::new() })
    }

    fn open(&mut self, name: &str) -> Result<&File, EngineError> {
        check_file_name(name)?;
        if !self.files.contains_key(name) {
            let path = self.dir.0.join(name);
            let file = OpenOptions::new().read(true).write(true).create(true).truncate(false).open(&path);
            self.files.insert(name.to_owned(), file.map_err(io_error("cannot create", &path))?);
        }
        self.files.get(name).ok_or_else(|| EngineError::Corruption(format!("snapshot file {name} is not open")))
    }
}

impl Stage for RocksStage {
    fn write_at(&mut self, file: &str, offset: u64, bytes: &[u8]) -> Result<(), EngineError> {
        let path = self.dir.0.join(file);
        self.open(file)?.write_all_at(bytes, offset).map_err(io_error("cannot write", &path))
    }

    fn files(&self) -> Result<Vec<CheckpointFile>, EngineError> {
        let size = |(name, file): (&String, &File)| {
            let size_bytes = file.metadata().map_err(io_error("cannot read", &self.dir.0.join(name)))?.len();
            Ok(CheckpointFile { name: name.clone(), size_bytes })
        };
        self.files.iter().map(size).collect()
    }

    fn read_at(&self, file: &str, offset: u64, length: usize) -> Result<Bytes, EngineError> {
        let path = self.dir.0.join(file);
        let opened = self.files.get(file).ok_or_else(|| EngineError::Io {
            context: format!("cannot read {}", path.display()),
            message: "no such snapshot file".into(),
        })?;
        read_chunk(opened, &path, offset, length)
    }

    fn sync(&self) -> Result<(), EngineError> {
        for (name, file) in &self.files {
            file.sync_all().map_err(io_error("cannot sync", &self.dir.0.join(name)))?;
        }
        sync_dir(&self.dir.0)
    }

    fn commit(&mut self, validate: &mut dyn FnMut(&dyn View) -> Result<(), EngineError>) -> Result<(), EngineError> {
        self.sync()?;
        self.database.replace_data(&self.dir.0, validate)
    }
}
