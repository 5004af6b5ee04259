//! The engine of the state on disk: a RocksDB database with a column family for each key space.
//!
//! The database is in a numbered data directory. Installing a snapshot fills another directory, and then switches to it by
//! replacing one small file (see `dir`).

mod checkpoint;
mod database;
pub(super) mod dir;
mod options;
pub mod reader;
mod view;
mod wal;

use std::{path::Path, sync::Arc};

use bytes::Bytes;

pub use self::options::RocksOptions;
use self::{
    checkpoint::{RocksCheckpoint, RocksStage},
    database::Database,
    view::{RocksView, engine_error, family},
};
use super::{Checkpoint, Durability, Engine, EngineError, Keyspace, Reader, Space, Stage, WriteBatch};

/// The engine in RocksDB. Clones share the database. Dropping the last clone closes it.
#[derive(Clone)]
pub struct RocksEngine {
    database: Arc<Database>,
}

impl RocksEngine {
    /// Opens the engine in the directory `path`, or creates one.
    ///
    /// # Errors
    /// [`EngineError::NewerFormat`]: nothing was changed. [`EngineError::NoSpace`]: the caller can try again.
    /// [`EngineError::Io`], for example if another process has opened it.
    pub fn open(path: impl AsRef<Path>, options: RocksOptions) -> Result<Self, EngineError> {
        Ok(Self { database: Arc::new(Database::open(path.as_ref(), options)?) })
    }
}

impl Engine for RocksEngine {
    fn write(&self, batch: &WriteBatch, durability: Durability) -> Result<(), EngineError> {
        self.database.write(batch, durability)
    }

    fn get(&self, keyspace: Keyspace, key: &[u8]) -> Result<Option<Bytes>, EngineError> {
        self.database.with(|database| {
            let found = database.get_pinned_cf(family(database, keyspace)?, key);
            let found = found.map_err(|error| self.database.damage.note(error))?;
            Ok(found.map(|value| Bytes::copy_from_slice(&value)))
        })
    }

    fn view(&self, reader: &mut Reader<'_>) -> Result<(), EngineError> {
        self.database.with(|database| {
            reader(&RocksView::new(database).reporting_to(&self.database.damage));
            Ok(())
        })
    }

    fn sync(&self) -> Result<(), EngineError> {
        self.database.sync()
    }

    fn discard_below(&self, revision: u64) {
        self.database.raise_horizon(revision);
        let deleted = self.database.with(|database| {
            let history = family(database, Keyspace::History)?;
            database.delete_file_in_range_cf(history, [0_u8; 8], revision.to_be_bytes()).map_err(engine_error)
        });
        if let Err(error) = deleted {
            tracing::warn!(%error, "failed to delete files of compacted history; later compactions will delete them");
        }
    }

    fn prepare_checkpoint(&self) -> Result<(), EngineError> {
        self.database.with(|database| {
            for keyspace in self.database.options().keyspaces() {
                database.flush_cf(family(database, *keyspace)?).map_err(engine_error)?;
            }
            Ok(())
        })
    }

    fn checkpoint(&self) -> Result<Box<dyn Checkpoint>, EngineError> {
        let path = self.database.temporary_path("checkpoint");
        self.database.with(|database| {
            let checkpoint = rocksdb::checkpoint::Checkpoint::new(database).map_err(engine_error)?;
            checkpoint.create_checkpoint(&path).map_err(engine_error)
        })?;
        Ok(Box::new(RocksCheckpoint::new(path, self.database.options().clone())?))
    }

    fn stage(&self) -> Result<Box<dyn Stage>, EngineError> {
        Ok(Box::new(RocksStage::new(Arc::clone(&self.database), self.database.temporary_path("stage"))?))
    }

    fn exclusive_access_requested(&self) -> bool {
        self.database.is_reopening()
    }

    fn size_bytes(&self) -> u64 {
        dir::size_bytes(&self.database.data_path())
    }

    fn space(&self) -> Space {
        self.database.space()
    }

    fn check_space(&self) -> Space {
        self.database.check_space()
    }
}
