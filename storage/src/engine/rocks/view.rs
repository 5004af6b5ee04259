//! Reads of a RocksDB database through a snapshot.

use std::{ops::ControlFlow, sync::OnceLock};

use bytes::Bytes;
use rocksdb::{ColumnFamily, DB, ErrorKind, ReadOptions, Snapshot};

use crate::engine::{EngineError, Keyspace, Span, View, Visit};

/// The first wrong checksum that a read has met. From then on writes fail, and that stops the member.
#[derive(Default)]
pub(super) struct FoundDamage(OnceLock<EngineError>);

impl FoundDamage {
    pub fn note(&self, error: rocksdb::Error) -> EngineError {
        let error = engine_error(error);
        if matches!(error, EngineError::Corruption(_)) {
            self.0.get_or_init(|| error.clone());
        }
        error
    }

    pub fn check(&self) -> Result<(), EngineError> {
        self.0.get().cloned().map_or(Ok(()), Err)
    }
}

pub(super) struct RocksView<'d> {
    database: &'d DB,
    snapshot: Snapshot<'d>,
    damage: Option<&'d FoundDamage>,
}

impl<'d> RocksView<'d> {
    pub fn new(database: &'d DB) -> Self {
        Self { database, snapshot: database.snapshot(), damage: None }
    }

    pub fn reporting_to(self, damage: &'d FoundDamage) -> Self {
        Self { damage: Some(damage), ..self }
    }

    fn failed(&self, error: rocksdb::Error) -> EngineError {
        match self.damage {
            Some(damage) => damage.note(error),
            None => engine_error(error),
        }
    }
}

impl View for RocksView<'_> {
    fn get(&self, keyspace: Keyspace, key: &[u8]) -> Result<Option<Bytes>, EngineError> {
        let found = self.snapshot.get_pinned_cf(family(self.database, keyspace)?, key).map_err(|error| self.failed(error))?;
        Ok(found.map(|value| Bytes::copy_from_slice(&value)))
    }

    fn scan(&self, keyspace: Keyspace, span: Span<'_>, visit: &mut Visit<'_>) -> Result<(), EngineError> {
        if span.is_empty() {
            return Ok(());
        }
        let mut read = ReadOptions::default();
        // The cache is for point reads. A scan would replace blocks that they need with blocks that are read only once, and be
        // slower.
        read.fill_cache(false);
        if !span.end.is_empty() {
            read.set_iterate_upper_bound(span.end);
        }
        let mut rows = self.snapshot.raw_iterator_cf_opt(family(self.database, keyspace)?, read);
        rows.seek(span.start);
        while let Some((key, value)) = rows.item() {
            if let ControlFlow::Break(()) = visit(key, value) {
                return Ok(());
            }
            rows.next();
        }
        rows.status().map_err(|error| self.failed(error))
    }
}

pub(super) fn engine_error(error: rocksdb::Error) -> EngineError {
    let kind = error.kind();
    let message = error.into_string();
    if message.contains("No space left on device") || message.contains("Disk quota exceeded") {
        EngineError::NoSpace
    } else if kind == ErrorKind::Corruption {
        EngineError::Corruption(message)
    } else {
        EngineError::Io { context: "RocksDB".into(), message }
    }
}

pub(super) fn family(database: &DB, keyspace: Keyspace) -> Result<&ColumnFamily, EngineError> {
    database.cf_handle(keyspace.name()).ok_or_else(|| EngineError::Io {
        context: "RocksDB".into(),
        message: format!("this engine was opened without the key space {}", keyspace.name()),
    })
}
