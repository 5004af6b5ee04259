//! The back-off between attempts to list or watch.

use std::time::Duration;

/// Delays of 0.2 s, doubled up to 5 s, with jitter. The jitter keeps thousands of clients from reconnecting at the same moment.
/// The low maximum lets every client get its objects soon after the masters have recovered.
pub struct Retry {
    next: Duration,
    random: u64,
}

impl Retry {
    const INITIAL_DELAY: Duration = Duration::from_millis(200);
    const MAX_DELAY: Duration = Duration::from_secs(5);

    /// Clients with the same `seed` get different jitter if they have different names.
    pub fn new(name: &str, seed: u64) -> Self {
        // FNV-1a.
        let hash = |hash: u64, byte| (hash ^ u64::from(byte)).wrapping_mul(0x0100_0000_01b3);
        Self { next: Self::INITIAL_DELAY, random: name.bytes().fold(seed ^ 0xcbf2_9ce4_8422_2325, hash) }
    }

    /// Starts again with the shortest delay.
    pub fn reset(&mut self) {
        self.next = Self::INITIAL_DELAY;
    }
}

impl Iterator for Retry {
    type Item = Duration;

    fn next(&mut self) -> Option<Duration> {
        self.random = self.random.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
        let jitter = f64::from((self.random >> 33) as u32) / f64::from(1_u32 << 31);
        let delay = self.next.mul_f64(0.5 + jitter / 2.0);
        self.next = (self.next * 2).min(Self::MAX_DELAY);
        Some(delay)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn delays_grow_up_to_a_limit_and_differ_between_clients() {
        let mut retry = Retry::new("n1", 0);
        let delays: Vec<Duration> = retry.by_ref().take(20).collect();
        assert!(delays[0] >= Retry::INITIAL_DELAY / 2 && delays[0] <= Retry::INITIAL_DELAY);
        assert!(delays[10..].iter().all(|delay| *delay >= Retry::MAX_DELAY / 2 && *delay <= Retry::MAX_DELAY));
        retry.reset();
        assert!(retry.next().is_some_and(|delay| delay <= Retry::INITIAL_DELAY));
        assert_ne!(delays, Retry::new("n2", 0).take(20).collect::<Vec<_>>());
    }
}
