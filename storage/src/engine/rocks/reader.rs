//! Reads the directory of a stopped engine without changing it, to check the data on disk.

use std::{
    collections::BTreeSet,
    fs,
    path::{Path, PathBuf},
};

use rocksdb::{DB, DBRecoveryMode, ReadOptions};

use super::{
    dir,
    options::{self, RocksOptions, Shared},
    view::{RocksView, engine_error, family},
};
use crate::engine::{EngineError, Keyspace, Span, View, files::io_error};

/// An engine's database, opened for reading.
pub struct RocksReader {
    database: DB,
    options: RocksOptions,
    path: PathBuf,
    damaged_log: Option<String>,
}

/// A damaged file.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Damage {
    pub file: String,
    pub error: String,
}

impl RocksReader {
    /// Opens the engine in the directory `root`.
    ///
    /// # Errors
    /// [`EngineError::Io`] if there is no engine, or if its database cannot be opened.
    pub fn open(root: &Path, options: RocksOptions) -> Result<Self, EngineError> {
        let missing =
            || EngineError::Io { context: root.display().to_string(), message: "there is no store in this directory".into() };
        if !dir::is_initialized(root)? {
            return Err(missing());
        }
        let path = dir::data_path(root, dir::current_data(root)?);
        if !path.is_dir() {
            return Err(missing());
        }
        // If RocksDB's own log is damaged at the end, only the newest writes are lost. Report it and check the rest.
        let strict = open(&path, &options, DBRecoveryMode::AbsoluteConsistency);
        let (database, damaged_log) = match strict {
            Ok(database) => (database, None),
            Err(error) => {
                (open(&path, &options, DBRecoveryMode::PointInTime).map_err(|_| error.clone())?, Some(error.to_string()))
            }
        };
        Ok(Self { database, options, path, damaged_log })
    }

    /// The error in RocksDB's own log, if it is damaged. The newest writes may then be missing. For a state, the Raft log
    /// restores them.
    pub fn damaged_log(&self) -> Option<&str> {
        self.damaged_log.as_deref()
    }

    pub fn view(&self) -> impl View + '_ {
        RocksView::new(&self.database)
    }

    /// The database's file `LOCK`, which a running master has locked.
    pub fn lock_path(root: &Path) -> Result<PathBuf, EngineError> {
        Ok(dir::data_path(root, dir::current_data(root)?).join("LOCK"))
    }

    /// Reads every block of every table and returns the files with wrong checksums.
    pub fn damaged_files(&self) -> Result<Vec<Damage>, EngineError> {
        let mut damaged = BTreeSet::new();
        for file in self.database.live_files().map_err(engine_error)? {
            let Some(keyspace) = self.options.keyspaces().iter().find(|keyspace| keyspace.name() == file.column_family_name)
            else {
                continue;
            };
            let (Some(start), Some(end)) = (file.start_key, file.end_key) else { continue };
            if let Err(error) = self.read_range(*keyspace, &start, &end) {
                // RocksDB's message names the damaged file, which can be another one with keys of the same range.
                let message = error.to_string();
                let name = table_name(&message).unwrap_or_else(|| file.name.trim_start_matches('/').to_owned());
                damaged.insert((name, message));
            }
        }
        let damaged = damaged.into_iter().map(|(name, error)| Damage { file: self.path.join(name).display().to_string(), error });
        Ok(damaged.collect())
    }

    fn read_range(&self, keyspace: Keyspace, start: &[u8], end: &[u8]) -> Result<(), EngineError> {
        let mut options = ReadOptions::default();
        options.set_verify_checksums(true);
        options.fill_cache(false);
        let mut rows = self.database.raw_iterator_cf_opt(family(&self.database, keyspace)?, options);
        rows.seek(start);
        while rows.key().is_some_and(|key| key <= end) {
            rows.next();
        }
        rows.status().map_err(engine_error)
    }
}

fn open(path: &Path, options: &RocksOptions, recovery: DBRecoveryMode) -> Result<DB, EngineError> {
    let families = options::families(options, &Shared::new(options));
    DB::open_cf_descriptors_read_only(&options::read_only(recovery), path, families, false).map_err(engine_error)
}

/// Reads every row of the database in `path`, which makes RocksDB check the checksums of all blocks.
pub(super) fn read_all_rows(path: &Path, options: &RocksOptions) -> Result<(), EngineError> {
    let database = open(path, options, DBRecoveryMode::PointInTime)?;
    let view = RocksView::new(&database);
    for keyspace in options.keyspaces() {
        view.scan(*keyspace, Span { start: &[], end: &[] }, &mut |_, _| std::ops::ControlFlow::Continue(()))?;
    }
    Ok(())
}

/// The table file that an error message of RocksDB names.
fn table_name(message: &str) -> Option<String> {
    let end = message.find(".sst")? + ".sst".len();
    let start = message[..end].rfind(['/', ' ']).map_or(0, |position| position + 1);
    Some(message[start..end].to_owned())
}

/// The total size of an engine's files.
pub fn size_bytes(root: &Path) -> Result<u64, EngineError> {
    let path = dir::data_path(root, dir::current_data(root)?);
    let entries = fs::read_dir(&path).map_err(io_error("cannot list", &path))?;
    Ok(entries.flatten().filter_map(|entry| entry.metadata().ok()).map(|metadata| metadata.len()).sum())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn error_messages_name_the_damaged_table() {
        let message = "block checksum mismatch: stored = 1, computed = 2, type = 4 in /a/data-1/000012.sst offset 0 size 4096";
        assert_eq!(table_name(message).as_deref(), Some("000012.sst"));
        assert_eq!(table_name("another error"), None);
    }
}
