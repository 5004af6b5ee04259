//! The back-off between attempts to list or watch.

use std::time::Duration;

use crate::jitter::Jitter;

/// Delays of 0.2 s, doubled up to 5 s, with jitter. The low maximum lets every client get its objects soon after the masters have
/// recovered.
pub struct Retry {
    next: Duration,
    pub(crate) jitter: Jitter,
}

impl Retry {
    const INITIAL_DELAY: Duration = Duration::from_millis(200);
    const MAX_DELAY: Duration = Duration::from_secs(5);

    /// See [`Jitter::new`].
    pub fn new(name: &str, seed: u64) -> Self {
        Self { next: Self::INITIAL_DELAY, jitter: Jitter::new(name, seed) }
    }

    /// Starts again with the shortest delay.
    pub fn reset(&mut self) {
        self.next = Self::INITIAL_DELAY;
    }
}

impl Iterator for Retry {
    type Item = Duration;

    fn next(&mut self) -> Option<Duration> {
        let delay = self.jitter.up_to(self.next);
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
