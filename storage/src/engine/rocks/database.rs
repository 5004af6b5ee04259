//! An open RocksDB database that can be replaced by a snapshot, and reopened after its disk was full.
//!
//! When a write finds no space, RocksDB stays in an error state even if space is free again. So the next write reopens the
//! database, if there is space or if the disk reserve can provide it (see `reserve`).

use std::{
    fs,
    path::{Path, PathBuf},
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicU64, Ordering},
    },
    thread,
    time::Duration,
};

use parking_lot::{Mutex, RwLock};
use rocksdb::DB;

use super::{
    dir,
    options::{self, RocksOptions, Shared},
    view::{FoundDamage, RocksView, engine_error, family},
    wal,
};
use crate::{
    engine::{Durability, EngineError, Space, View, WriteBatch, WriteOperation, files, reserve::Reserve},
    fail_point,
    format_number::Purpose,
};

/// The free space that is needed to reopen a database after its disk was full, besides what RocksDB may write when it opens.
const MIN_FREE_BYTES: u64 = 1 << 20;
/// How often to check whether a database that should be closed is still in use.
const CLOSE_POLL_INTERVAL: Duration = Duration::from_millis(2);

pub(super) struct Database {
    root: PathBuf,
    options: RocksOptions,
    shared: Shared,
    /// The open database, or why it could not be reopened after its disk was full. Readers and writers clone the pointer and
    /// release the lock, so that a long read never delays a replacement of the database.
    current: RwLock<Result<Arc<DB>, EngineError>>,
    /// The number of the data directory. It changes only while `replacing` is locked.
    data: AtomicU64,
    /// Locked while the database is replaced or reopened.
    replacing: Mutex<()>,
    /// True while `current` is locked until all reads have ended.
    is_reopening: AtomicBool,
    /// Closes the last replaced database once its reads have ended.
    closing: Mutex<Option<thread::JoinHandle<()>>>,
    /// True if a write found no space, and none has succeeded since.
    is_full: AtomicBool,
    /// The sequence number of the last successful write.
    last_sequence: AtomicU64,
    reserve: Reserve,
    pub damage: FoundDamage,
    next_temporary_dir: AtomicU64,
}

impl Drop for Database {
    fn drop(&mut self) {
        // No database may be in use when the process ends.
        self.wait_closed();
    }
}

/// Closes a database after its last read has ended.
fn close(mut database: Arc<DB>) {
    while let Err(shared) = Arc::try_unwrap(database) {
        database = shared;
        thread::sleep(CLOSE_POLL_INTERVAL);
    }
}

fn open_database(path: &Path, options: &RocksOptions, shared: &Shared) -> Result<DB, EngineError> {
    let torn = match options.purpose {
        Purpose::Log => wal::check(path)?,
        Purpose::State => None,
    };
    match (open_files(path, options, shared), torn) {
        // RocksDB got as far as reading its log, so no other process has the database open.
        (Err(EngineError::Corruption(_)), Some(torn)) => {
            torn.discard()?;
            open_files(path, options, shared)
        }
        (opened, _) => opened,
    }
}

fn open_files(path: &Path, options: &RocksOptions, shared: &Shared) -> Result<DB, EngineError> {
    let database = DB::open_cf_descriptors(&options::database(options), path, options::families(options, shared));
    database.map_err(|error| match engine_error(error) {
        EngineError::Io { message, .. } if message.contains("lock") && message.contains("LOCK") => EngineError::Io {
            context: format!("cannot open {}", path.display()),
            message: "it is in use by another process".into(),
        },
        EngineError::Io { message, .. } => EngineError::Io { context: format!("cannot open {}", path.display()), message },
        other => other,
    })
}

/// An upper bound for the size of a batch in RocksDB's encoding. A batch that grows step by step is copied several times.
fn encoded_bytes(batch: &WriteBatch) -> usize {
    const HEADER_BYTES: usize = 12;
    HEADER_BYTES + batch.operations().iter().map(|operation| HEADER_BYTES + operation_bytes(operation)).sum::<usize>()
}

fn remove_dir(path: &Path) {
    if let Err(error) = fs::remove_dir_all(path) {
        tracing::warn!(path = %path.display(), %error, "failed to remove an old data directory");
    }
}

impl Database {
    pub fn open(root: &Path, options: RocksOptions) -> Result<Self, EngineError> {
        dir::prepare(root)?;
        let data = dir::current_data(root)?;
        let shared = Shared::new(&options);
        let path = dir::data_path(root, data);
        let mut opened = open_database(&path, &options, &shared);
        let reserve = Reserve::open(root);
        if matches!(opened, Err(EngineError::NoSpace)) && reserve.release() {
            opened = open_database(&path, &options, &shared);
        }
        let database = opened?;
        files::sync_dir(root)?;
        dir::remove_leftovers(root, data)?;
        Ok(Self {
            root: root.to_owned(),
            options,
            shared,
            current: RwLock::new(Ok(Arc::new(database))),
            data: AtomicU64::new(data),
            replacing: Mutex::new(()),
            is_reopening: AtomicBool::new(false),
            closing: Mutex::new(None),
            is_full: AtomicBool::new(false),
            last_sequence: AtomicU64::default(),
            reserve,
            damage: FoundDamage::default(),
            next_temporary_dir: AtomicU64::new(1),
        })
    }

    /// Calls `run` with the open database.
    pub fn with<T>(&self, run: impl FnOnce(&DB) -> Result<T, EngineError>) -> Result<T, EngineError> {
        let database = self.current.read().clone()?;
        run(&database)
    }

    pub fn options(&self) -> &RocksOptions {
        &self.options
    }

    /// Lets compactions delete version rows below this revision.
    pub fn raise_horizon(&self, revision: u64) {
        self.shared.horizon.fetch_max(revision, Ordering::AcqRel);
    }

    pub fn is_reopening(&self) -> bool {
        self.is_reopening.load(Ordering::Relaxed)
    }

    pub fn data_path(&self) -> PathBuf {
        dir::data_path(&self.root, self.data.load(Ordering::Acquire))
    }

    /// A path for a new temporary directory.
    pub fn temporary_path(&self, kind: &str) -> PathBuf {
        self.root.join(format!("{kind}-{}", self.next_temporary_dir.fetch_add(1, Ordering::Relaxed)))
    }

    /// Writes a batch. If the disk is full, tries again after reopening the database, and then with the disk reserve.
    pub fn write(&self, batch: &WriteBatch, durability: Durability) -> Result<(), EngineError> {
        self.damage.check()?;
        let mut result = self.write_once(batch, durability);
        if self.is_disk_full(&result) {
            // RocksDB stays in its error state even if there is space again.
            if self.is_full.swap(true, Ordering::SeqCst) && self.reopen().is_ok() {
                result = self.write_once(batch, durability);
            }
            if self.is_disk_full(&result) && self.reserve.release() && self.reopen().is_ok() {
                result = self.write_once(batch, durability);
            }
            if self.is_disk_full(&result) {
                result = Err(EngineError::NoSpace);
            }
        }
        if result.is_ok() && self.is_full.load(Ordering::Relaxed) {
            self.is_full.store(false, Ordering::SeqCst);
        }
        result
    }

    fn write_once(&self, batch: &WriteBatch, durability: Durability) -> Result<(), EngineError> {
        self.with(|database| {
            let mut rows = rocksdb::WriteBatch::with_capacity_bytes(encoded_bytes(batch));
            for operation in batch.operations() {
                match operation {
                    WriteOperation::Put { keyspace, key, value } => rows.put_cf(family(database, *keyspace)?, key, value),
                    WriteOperation::Delete { keyspace, key } => rows.delete_cf(family(database, *keyspace)?, key),
                    WriteOperation::DeleteRange { keyspace, start, end } => {
                        rows.delete_range_cf(family(database, *keyspace)?, start, end);
                    }
                }
            }
            if durability == Durability::Sync {
                fail_point!("engine/sync/before");
            }
            database.write_opt(rows, &options::write(durability)).map_err(engine_error)?;
            self.last_sequence.fetch_max(database.latest_sequence_number(), Ordering::Relaxed);
            Ok(())
        })
    }

    /// Syncs all earlier writes. If the disk is full, tries again after reopening the database.
    pub fn sync(&self) -> Result<(), EngineError> {
        fail_point!("engine/sync/before");
        let sync = || self.with(|database| database.flush_wal(true).map_err(engine_error));
        let result = sync();
        if !self.is_disk_full(&result) {
            return result;
        }
        self.is_full.store(true, Ordering::SeqCst);
        self.reopen()?;
        sync()
    }

    pub fn space(&self) -> Space {
        self.reserve.space()
    }

    pub fn check_space(&self) -> Space {
        // RocksDB refuses writes until it is reopened, even if there is space again.
        if self.is_full.load(Ordering::SeqCst) {
            match self.reopen() {
                Ok(()) => self.is_full.store(false, Ordering::SeqCst),
                Err(_) => return self.reserve.space(),
            }
        }
        self.reserve.check()
    }

    /// Whether a write or a sync failed because the disk is full. After the first such error, RocksDB fails without naming the
    /// reason again.
    fn is_disk_full(&self, result: &Result<(), EngineError>) -> bool {
        match result {
            Err(EngineError::NoSpace) => true,
            Err(EngineError::Io { .. }) => self.is_full.load(Ordering::SeqCst) || dir::is_full(&self.root, MIN_FREE_BYTES),
            _ => false,
        }
    }

    /// Reopens the database after its disk was full, if there is space.
    fn reopen(&self) -> Result<(), EngineError> {
        let _replacing = self.replacing.lock();
        let path = self.data_path();
        // If the database were closed and could not be opened, reads would fail, too.
        if !dir::has_space(&self.root, MIN_FREE_BYTES + dir::log_bytes(&path)) {
            return Err(EngineError::NoSpace);
        }
        self.is_reopening.store(true, Ordering::Relaxed);
        // A directory can be open only once, so new callers wait until the running ones have ended.
        let mut current = self.current.write();
        if let Ok(database) = std::mem::replace(&mut *current, Err(EngineError::NoSpace)) {
            close(database);
        }
        *current = open_database(&path, &self.options, &self.shared).and_then(|database| {
            // The callers of successful writes rely on them.
            if database.latest_sequence_number() < self.last_sequence.load(Ordering::Relaxed) {
                let message = "successful writes were lost when the disk was full; restart this process".into();
                return Err(EngineError::Io { context: "RocksDB".into(), message });
            }
            Ok(Arc::new(database))
        });
        self.is_reopening.store(false, Ordering::Relaxed);
        match &*current {
            Ok(_) => tracing::info!(path = %self.root.display(), "reopened the database after its disk was full"),
            Err(error) => {
                tracing::error!(path = %self.root.display(), %error, "failed to reopen the database after its disk was full");
            }
        }
        current.as_ref().map(|_| ()).map_err(Clone::clone)
    }

    /// Waits until the last replaced database is closed.
    fn wait_closed(&self) {
        let closing = self.closing.lock().take();
        if closing.is_some_and(|closing| closing.join().is_err()) {
            tracing::error!("closing the replaced database panicked");
        }
    }

    /// Replaces the data with the files in `staged`. See [`crate::engine::Stage::commit`].
    pub fn replace_data(
        &self,
        staged: &Path,
        validate: &mut dyn FnMut(&dyn View) -> Result<(), EngineError>,
    ) -> Result<(), EngineError> {
        let _replacing = self.replacing.lock();
        // At most one replaced database uses space on the disk.
        self.wait_closed();
        let number = self.data.load(Ordering::Acquire) + 1;
        let old = self.data_path();
        let new = dir::data_path(&self.root, number);
        // The horizon belongs to the old data.
        self.shared.horizon.store(0, Ordering::Release);
        fail_point!("snapshot/install/rename-before");
        fs::rename(staged, &new).map_err(files::io_error("cannot move", staged))?;
        fail_point!("snapshot/install/rename-after");
        files::sync_dir(&self.root)?;
        let opened = self.open_restored(&new, validate).and_then(|database| {
            fail_point!("snapshot/install/pointer-before");
            dir::set_current_data(&self.root, number)?;
            fail_point!("snapshot/install/pointer-after");
            Ok(database)
        });
        let database = match opened {
            Ok(database) => database,
            Err(error) => {
                // The pointer may have changed even if syncing its directory failed.
                if dir::current_data(&self.root)? == number {
                    return Err(error);
                }
                match error {
                    // Keep the received files, so that the caller can try again.
                    EngineError::NoSpace => fs::rename(&new, staged).map_err(files::io_error("cannot move", &new))?,
                    _ => remove_dir(&new),
                }
                return Err(error);
            }
        };
        self.last_sequence.store(database.latest_sequence_number(), Ordering::Relaxed);
        let replaced = std::mem::replace(&mut *self.current.write(), Ok(Arc::new(database)));
        self.data.store(number, Ordering::Release);
        fail_point!("snapshot/install/remove-before");
        let remove = move || {
            if let Ok(database) = replaced {
                close(database);
            }
            remove_dir(&old);
        };
        match thread::Builder::new().name("close-database".to_owned()).spawn(remove) {
            Ok(closing) => *self.closing.lock() = Some(closing),
            Err(error) => tracing::warn!(%error, "failed to remove the replaced data; retrying at the next start"),
        }
        Ok(())
    }

    fn open_restored(
        &self,
        path: &Path,
        validate: &mut dyn FnMut(&dyn View) -> Result<(), EngineError>,
    ) -> Result<DB, EngineError> {
        // Without this file, RocksDB would create a new database in the directory.
        if !path.join("CURRENT").exists() {
            return Err(EngineError::Corruption("the snapshot contains no database".into()));
        }
        let database = open_database(path, &self.options, &self.shared)?;
        validate(&RocksView::new(&database))?;
        database.flush_wal(true).map_err(engine_error)?;
        Ok(database)
    }
}

fn operation_bytes(operation: &WriteOperation) -> usize {
    match operation {
        WriteOperation::Put { key, value, .. } => key.len() + value.len(),
        WriteOperation::Delete { key, .. } => key.len(),
        WriteOperation::DeleteRange { start, end, .. } => start.len() + end.len(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::engine::Keyspace;

    fn read(database: &Database, keyspace: Keyspace) -> Result<Option<Vec<u8>>, EngineError> {
        database.with(|database| database.get_cf(family(database, keyspace)?, b"key").map_err(engine_error))
    }

    #[test]
    fn reads_return_the_error_of_a_failed_reopening() {
        let dir = tempfile::tempdir().unwrap();
        let database = Database::open(dir.path(), RocksOptions::for_log()).unwrap();
        let current = database.data_path().join("CURRENT");
        let intact = fs::read(&current).unwrap();
        fs::write(&current, "damaged").unwrap();
        let error = database.reopen().unwrap_err();
        assert_ne!(error, EngineError::NoSpace);
        assert_eq!(read(&database, Keyspace::Log), Err(error));
        fs::write(&current, intact).unwrap();
        database.reopen().unwrap();
        assert_eq!(read(&database, Keyspace::Log), Ok(None));
    }

    #[test]
    fn a_reopened_database_that_lost_writes_is_not_used() {
        let dir = tempfile::tempdir().unwrap();
        let database = Database::open(dir.path(), RocksOptions::for_state()).unwrap();
        let mut batch = WriteBatch::default();
        batch.put(Keyspace::Meta, b"key".as_slice(), b"value".as_slice());
        database.write(&batch, Durability::NoSync).unwrap();
        database.reopen().unwrap();
        assert_eq!(read(&database, Keyspace::Meta), Ok(Some(b"value".to_vec())));
        // Pretend that another write succeeded.
        database.last_sequence.fetch_add(1, Ordering::Relaxed);
        let error = database.reopen().unwrap_err();
        assert!(error.to_string().contains("were lost"), "{error}");
        assert_eq!(read(&database, Keyspace::Meta), Err(error));
    }
}
