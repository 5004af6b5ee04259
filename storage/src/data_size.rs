//! How keys and values count towards the size of the store, and the running total of one member.

use std::sync::{Arc, OnceLock};

use crate::{
    model::{EventBatch, EventKind},
    rows::Row,
};

/// Every key counts this much more, because even the smallest object needs memory in the caches and their indexes.
const KEY_OVERHEAD_BYTES: usize = 256;

/// How much a key with a value counts towards the size of the store.
pub fn counted_bytes(key: &[u8], value: &[u8]) -> u64 {
    (key.len() + value.len() + KEY_OVERHEAD_BYTES) as u64
}

pub(crate) fn signed_bytes<'r>(row: impl Into<Row<'r>>) -> i64 {
    let row = row.into();
    counted_bytes(row.key, row.value).cast_signed()
}

#[derive(Clone, Default)]
pub(crate) struct DataSize {
    /// The size when the state was loaded. Shared, so that a measurement of a replaced state does not reach the new one.
    pub initial_bytes: Arc<OnceLock<i64>>,
    pub growth_bytes: i64,
}

impl DataSize {
    pub fn record(&mut self, batches: &[EventBatch]) {
        for event in batches.iter().flat_map(|batch| batch.events.iter()) {
            self.growth_bytes -= event.previous.as_ref().map_or(0, signed_bytes);
            if event.kind == EventKind::Put {
                self.growth_bytes += signed_bytes(&event.key_value);
            }
        }
    }
}
