//! The size of the current keys and values, which is what the API servers keep in memory.
//!
//! The size is not stored, and applying an entry never depends on it. A member measures it once after it has opened or installed a
//! state, and from then on adds the difference that each change makes.

use std::{
    ops::ControlFlow,
    sync::{Arc, OnceLock},
};

use super::StateMachine;
use crate::{
    model::{EventBatch, EventKind, KeyRange, Revision},
    rows::Row,
    store::StoreError,
};

/// Every key counts this much more, because even the smallest object needs memory in the caches and their indexes.
const KEY_OVERHEAD_BYTES: usize = 256;

/// How much a key with a value counts towards the size of the store.
pub fn counted_bytes(key: &[u8], value: &[u8]) -> u64 {
    (key.len() + value.len() + KEY_OVERHEAD_BYTES) as u64
}

fn signed_bytes<'r>(row: impl Into<Row<'r>>) -> i64 {
    let row = row.into();
    counted_bytes(row.key, row.value).cast_signed()
}

#[derive(Clone, Default)]
pub(super) struct DataSize {
    /// The size when the state was loaded. Shared, so that a measurement of a replaced state does not reach the new one.
    initial_bytes: Arc<OnceLock<i64>>,
    growth_bytes: i64,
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

impl StateMachine {
    /// The sum of [`counted_bytes`] over all keys, where a lease counts as an empty key. `None` until
    /// [`StateMachine::measure_data`] has measured this state.
    pub fn data_bytes(&self) -> Option<u64> {
        let published = self.inner.published.read();
        let keys_bytes = u64::try_from(published.size.initial_bytes.get()? + published.size.growth_bytes).ok()?;
        Some(keys_bytes + published.leases.count() as u64 * counted_bytes(&[], &[]))
    }

    pub fn lease_count(&self) -> usize {
        self.inner.published.read().leases.count()
    }

    /// Reads all keys, unless the size is known. Blocks. Gives up when `should_continue` returns false, or when a caller waits for
    /// exclusive access to the engine.
    pub fn measure_data(&self, should_continue: &dyn Fn() -> bool) -> Result<(), StoreError> {
        let published = self.inner.published.read();
        let revision = published.head.revision;
        let size = published.size.clone();
        drop(published);
        if size.initial_bytes.get().is_some() {
            return Ok(());
        }
        let mut total_bytes = 0;
        let mut has_given_up = false;
        if revision > Revision(0) {
            self.visit(&KeyRange::all(), Some(revision), &mut |row| {
                total_bytes += signed_bytes(row);
                has_given_up = !should_continue() || self.exclusive_access_requested();
                if has_given_up { ControlFlow::Break(()) } else { ControlFlow::Continue(()) }
            })?;
        }
        if !has_given_up {
            size.initial_bytes.get_or_init(|| total_bytes - size.growth_bytes);
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use std::collections::HashMap;

    use proptest::prelude::*;

    use super::*;
    use crate::{
        command::Command,
        local::LocalStore,
        model::{Operation, Transaction},
    };

    proptest! {
        #[test]
        fn the_size_is_exact_whenever_it_was_measured(
            changes in prop::collection::vec((0..5_u8, prop::option::of(0..100_usize)), 1..30),
            measured_at: prop::sample::Index,
        ) {
            let store = LocalStore::in_memory().unwrap();
            let measured_at = measured_at.index(changes.len());
            let mut sizes = HashMap::new();
            for (step, (key, length)) in changes.into_iter().enumerate() {
                if step == measured_at {
                    store.state_machine().measure_data(&|| true).unwrap();
                }
                let operation = match length {
                    Some(length) => Operation::put(vec![key], vec![0; length]),
                    None => Operation::delete(vec![key]),
                };
                store.apply(Command::Transact(Transaction { success: vec![operation], ..Transaction::default() })).unwrap();
                sizes.insert(key, length.map_or(0, |length| (1 + length + KEY_OVERHEAD_BYTES) as u64));
                let expected: u64 = sizes.values().sum();
                prop_assert_eq!(store.state_machine().data_bytes(), (step >= measured_at).then_some(expected));
            }
        }
    }
}
