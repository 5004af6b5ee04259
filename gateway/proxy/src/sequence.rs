//! Divides requests in given shares, without random numbers.

use std::sync::atomic::{AtomicU64, Ordering};

/// 2^64 divided by the golden ratio. Its multiples fill a range more evenly than any others.
const STEP: u64 = 0x9e37_79b9_7f4a_7c15;

#[derive(Debug, Default)]
pub struct Sequence(AtomicU64);

impl Sequence {
    /// The next number below `limit`.
    pub fn next_below(&self, limit: u64) -> u64 {
        ((u128::from(self.0.fetch_add(STEP, Ordering::Relaxed)) * u128::from(limit)) >> 64) as u64
    }
}
