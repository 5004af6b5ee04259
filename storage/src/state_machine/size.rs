//! The size of the current keys and values, which is what the API servers keep in memory.
//!
//! The size is not stored, and applying an entry never depends on it. A member measures it once after it has opened or installed a
//! state, and from then on adds the difference that each change makes.

use std::ops::ControlFlow;

use super::StateMachine;
use crate::{
    data_size::{counted_bytes, signed_bytes},
    model::{KeyRange, Revision},
    store::StoreError,
};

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
                sizes.insert(key, length.map_or(0, |length| (1 + length + 256) as u64));
                let expected: u64 = sizes.values().sum();
                prop_assert_eq!(store.state_machine().data_bytes(), (step >= measured_at).then_some(expected));
            }
        }
    }
}
