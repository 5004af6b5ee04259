//! The Raft log: records by index, in their own engine. Every append is synced.
//!
//! Consensus encodes the records. All calls block. Consensus keeps the newest entries in memory, so reads are rare.

use std::{
    ops::{ControlFlow, Range},
    sync::Arc,
};

use bytes::Bytes;
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};

use crate::{
    engine,
    engine::{Durability, Engine, EngineError, Keyspace, Span, View, WriteBatch},
    fail_point, format,
    format_number::Purpose,
    log_sizes::LogSizes,
    metrics::StorageMetrics,
    planted_bug,
};

const PURGED_KEY: &[u8] = b"log/purged";
const META_PREFIX: &str = "log/meta/";

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LogRecord {
    pub index: u64,
    pub record: Bytes,
}

/// The indexes of the records in the log.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct LogBounds {
    /// The index of the oldest record; `None` if the log is empty.
    pub first: Option<u64>,
    /// The index of the newest record; `None` if the log is empty.
    pub last: Option<u64>,
    /// All records up to this index were purged.
    pub purged: Option<u64>,
    /// The marker of the last purge.
    pub purged_marker: Option<Bytes>,
}

#[derive(Clone, Debug, thiserror::Error, PartialEq, Eq)]
pub enum LogError {
    #[error(transparent)]
    Engine(#[from] EngineError),
    /// An appended record does not follow the last one.
    #[error("log record {found} does not follow; the next index is {expected}")]
    Gap { expected: u64, found: u64 },
}

#[derive(Serialize, Deserialize)]
struct Purged {
    index: u64,
    marker: Vec<u8>,
}

struct LogTracking {
    bounds: LogBounds,
    sizes: LogSizes,
    /// A failed append may have left records on disk after `bounds.last`. The next append deletes them.
    unclean_tail: bool,
}

/// The Raft log of one member. Clones share it.
#[derive(Clone)]
pub struct RaftLog {
    engine: Arc<dyn Engine>,
    state: Arc<Mutex<LogTracking>>,
    metrics: StorageMetrics,
}

impl RaftLog {
    /// Opens the log in `engine`, or creates one.
    pub fn open(engine: Arc<dyn Engine>) -> Result<Self, LogError> {
        format::check_or_initialize(engine.as_ref(), Purpose::Log)?;
        let (bounds, sizes) = engine::read(engine.as_ref(), load_bounds)?;
        let state = LogTracking { bounds, sizes, unclean_tail: false };
        Ok(Self { engine, state: Arc::new(Mutex::new(state)), metrics: StorageMetrics::default() })
    }

    /// Reports the durations of writes to `metrics`.
    pub fn with_metrics(mut self, metrics: StorageMetrics) -> Self {
        self.metrics = metrics;
        self
    }

    /// Appends records. They are durable when the call returns. After an error, none of them is part of the log.
    pub fn append(&self, records: &[LogRecord]) -> Result<(), LogError> {
        let mut state = self.state.lock();
        let (Some(first), Some(last)) = (records.first().map(|record| record.index), records.last().map(|record| record.index))
        else {
            return Ok(());
        };
        for (expected, record) in (state.expected_next().unwrap_or(first)..).zip(records) {
            if record.index != expected {
                return Err(LogError::Gap { expected, found: record.index });
            }
        }
        let mut batch = WriteBatch::new();
        if state.unclean_tail {
            batch.delete_range(Keyspace::Log, index_key(first), END_OF_LOG);
        }
        for record in records {
            batch.put(Keyspace::Log, index_key(record.index), record.record.clone());
        }
        state.unclean_tail = true;
        fail_point!("log/append/before");
        self.write_synced(&batch)?;
        fail_point!("log/append/after");
        state.unclean_tail = false;
        state.bounds.first.get_or_insert(first);
        state.bounds.last = Some(last);
        for record in records {
            state.sizes.push(record.index, record.record.len());
        }
        Ok(())
    }

    /// Reads the existing records of `range`, oldest first, up to `max_bytes`, but at least one if there is any.
    pub fn read(&self, range: Range<u64>, max_bytes: usize) -> Result<Vec<LogRecord>, LogError> {
        if range.is_empty() {
            return Ok(Vec::new());
        }
        let bounds = {
            let state = self.state.lock();
            let (Some(first), Some(last)) = (state.bounds.first, state.bounds.last) else {
                return Ok(Vec::new());
            };
            range.start.max(first)..range.end.min(last + 1)
        };
        let mut records = Vec::new();
        let mut bytes = 0;
        let mut expected = bounds.start;
        let mut malformed = None;
        engine::read(self.engine.as_ref(), |view| {
            let start = index_key(bounds.start);
            let end = index_key(bounds.end);
            view.scan(Keyspace::Log, Span { start: &start, end: &end }, &mut |key, value| {
                if !records.is_empty() && bytes + value.len() > max_bytes {
                    return ControlFlow::Break(());
                }
                if key != expected.to_be_bytes() {
                    malformed = Some(expected);
                    return ControlFlow::Break(());
                }
                records.push(LogRecord { index: expected, record: Bytes::copy_from_slice(value) });
                bytes += value.len();
                expected += 1;
                ControlFlow::Continue(())
            })
        })?;
        match malformed {
            None if !records.is_empty() || bounds.is_empty() => Ok(records),
            // A purge or a truncation during the read explains a gap. Any other gap is damage.
            _ if self.bounds().first.is_none_or(|first| first > bounds.start)
                || self.bounds().last.is_none_or(|last| last < bounds.end - 1) =>
            {
                self.read(range, max_bytes)
            }
            _ => Err(EngineError::Corruption(format!("log record {} is missing", malformed.unwrap_or(bounds.start))).into()),
        }
    }

    /// Deletes all records from `index` on. Durable when the call returns.
    pub fn truncate_from(&self, index: u64) -> Result<(), LogError> {
        let mut state = self.state.lock();
        let mut batch = WriteBatch::new();
        batch.delete_range(Keyspace::Log, index_key(index), END_OF_LOG);
        fail_point!("log/truncate/before");
        self.write_synced(&batch)?;
        fail_point!("log/truncate/after");
        match (state.bounds.first, state.bounds.last) {
            (Some(first), _) if first >= index => (state.bounds.first, state.bounds.last) = (None, None),
            (_, Some(last)) if last >= index => state.bounds.last = Some(index - 1),
            _ => {}
        }
        state.sizes.truncate_from(index);
        Ok(())
    }

    /// Deletes all records up to `index`, inclusive, and stores `marker`, in which consensus keeps what it needs to know about
    /// them. If the log ends before `index`, it is empty afterwards and continues after `index`.
    pub fn purge_through(&self, index: u64, marker: Bytes) -> Result<(), LogError> {
        let mut state = self.state.lock();
        if state.bounds.purged.is_some_and(|purged| purged > index) {
            return Ok(());
        }
        let mut batch = WriteBatch::new();
        let from = state.bounds.first.unwrap_or(0);
        batch.delete_range(Keyspace::Log, index_key(from), index_key(index + 1));
        let record = format::encode_stored(&Purged { index, marker: marker.to_vec() }, "the purge record of the log")?;
        batch.put(Keyspace::Meta, PURGED_KEY, record);
        fail_point!("log/purge/before");
        self.write_synced(&batch)?;
        fail_point!("log/purge/after");
        state.bounds.purged = Some(index);
        state.bounds.purged_marker = Some(marker);
        if state.bounds.last.is_some_and(|last| last <= index) {
            (state.bounds.first, state.bounds.last) = (None, None);
        } else if state.bounds.first.is_some_and(|first| first <= index) {
            state.bounds.first = Some(index + 1);
        }
        state.sizes.purge_through(index);
        Ok(())
    }

    /// Calls `measure` with the sizes of all records. May wait for a write.
    pub fn measure<T>(&self, measure: impl FnOnce(&LogSizes) -> T) -> T {
        measure(&self.state.lock().sizes)
    }

    pub fn bounds(&self) -> LogBounds {
        self.state.lock().bounds.clone()
    }

    /// Stores a small record beside the log, such as the vote. Durable when the call returns.
    pub fn save_meta(&self, key: &str, value: Bytes) -> Result<(), LogError> {
        let mut batch = WriteBatch::new();
        batch.put(Keyspace::Meta, meta_key(key), value);
        Ok(self.write_synced(&batch)?)
    }

    /// Reads a record of [`RaftLog::save_meta`].
    pub fn meta(&self, key: &str) -> Result<Option<Bytes>, LogError> {
        Ok(self.engine.get(Keyspace::Meta, &meta_key(key))?)
    }

    fn write_synced(&self, batch: &WriteBatch) -> Result<(), EngineError> {
        let durability = if planted_bug!("log/unsynced") { Durability::NoSync } else { Durability::Sync };
        self.metrics.wal_fsync.time(|| self.engine.write(batch, durability))
    }
}

impl LogTracking {
    /// The index of the next record. `None` if the log never had a record: then any index can be the first.
    fn expected_next(&self) -> Option<u64> {
        self.bounds.last.or(self.bounds.purged).map(|index| index + 1)
    }
}

/// A key after those of all records.
const END_OF_LOG: &[u8] = &[u8::MAX; 9];

fn index_key(index: u64) -> Bytes {
    Bytes::copy_from_slice(&index.to_be_bytes())
}

fn meta_key(key: &str) -> Vec<u8> {
    format!("{META_PREFIX}{key}").into_bytes()
}

fn load_bounds(view: &dyn View) -> Result<(LogBounds, LogSizes), EngineError> {
    let mut bounds = LogBounds::default();
    let mut sizes = LogSizes::default();
    if let Some(record) = view.get(Keyspace::Meta, PURGED_KEY)? {
        let purged: Purged = format::decode_stored(&record, "the purge record of the log")?;
        bounds.purged = Some(purged.index);
        bounds.purged_marker = Some(purged.marker.into());
    }
    let mut gap = None;
    view.scan(Keyspace::Log, Span::ALL, &mut |key, record| {
        let index = <[u8; 8]>::try_from(key).map(u64::from_be_bytes);
        let expected = bounds.last.or(bounds.purged).map(|index| index + 1);
        match index {
            Ok(index) if expected.is_none_or(|expected| expected == index) => {
                bounds.first.get_or_insert(index);
                bounds.last = Some(index);
                sizes.push(index, record.len());
                ControlFlow::Continue(())
            }
            _ => {
                gap = Some(expected);
                ControlFlow::Break(())
            }
        }
    })?;
    match gap {
        None => Ok((bounds, sizes)),
        Some(expected) => Err(EngineError::Corruption(format!("log record {} is missing", expected.unwrap_or_default()))),
    }
}
