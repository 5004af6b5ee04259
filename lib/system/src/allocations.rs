//! Counts the memory allocations of this process, for a global allocator that calls [`record`].

use std::{
    cell::Cell,
    sync::atomic::{AtomicU64, Ordering},
};

/// Each thread adds to the shared total only once in this many allocations, so that threads do not contend for it.
const BATCH: u64 = 256;

static TOTAL: AtomicU64 = AtomicU64::new(0);

thread_local! {
    /// It has a constant initial value and no destructor, so using it never allocates.
    static UNREPORTED: Cell<u64> = const { Cell::new(0) };
}

/// Counts one allocation.
pub fn record() {
    let count = UNREPORTED.get() + 1;
    if count == BATCH {
        TOTAL.fetch_add(BATCH, Ordering::Relaxed);
    }
    UNREPORTED.set(count % BATCH);
}

/// The allocations so far. Fewer than 256 of each thread are missing.
pub fn total() -> u64 {
    TOTAL.load(Ordering::Relaxed)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn allocations_are_reported_in_whole_batches() {
        for _ in 0..2 * BATCH + 1 {
            record();
        }
        assert_eq!(total(), 2 * BATCH);
    }
}
