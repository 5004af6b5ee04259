//! A timeout that grows when it expires, or when answers come near it.
//!
//! A short timeout finds a dead master quickly. But when the masters are only overloaded, thousands of nodes would give up and
//! connect again, and their handshakes alone would keep the masters overloaded.

use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;

const MAX_DOUBLINGS: u32 = 2;
/// The timeout is at least this many times as long as a recent answer took.
const TIMES_AN_ANSWER: u32 = 10;
/// The timeout is the shortest again when nothing has raised it for this long.
const RESET_AFTER: Duration = Duration::from_secs(120);

pub struct Patience {
    shortest: Duration,
    /// When the timeout was last raised, and the longer timeout that applies from then on.
    raised: Mutex<Option<(Instant, Duration)>>,
}

impl Patience {
    pub fn new(shortest: Duration) -> Self {
        Self { shortest, raised: Mutex::default() }
    }

    pub fn timeout(&self) -> Duration {
        self.raised.lock().filter(|(at, _)| at.elapsed() < RESET_AFTER).map_or(self.shortest, |(_, timeout)| timeout)
    }

    pub fn is_raised(&self) -> bool {
        self.timeout() > self.shortest
    }

    pub fn on_expired(&self) {
        self.raise_to(self.timeout() * 2);
    }

    pub fn on_answer(&self, took: Duration) {
        self.raise_to(took * TIMES_AN_ANSWER);
    }

    fn raise_to(&self, timeout: Duration) {
        if timeout >= self.timeout() {
            *self.raised.lock() = Some((Instant::now(), timeout.min(self.shortest * (1 << MAX_DOUBLINGS))));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn the_timeout_doubles_up_to_a_limit_and_is_reset_later() {
        let patience = Patience::new(Duration::from_secs(3));
        for expected in [3, 6, 12, 12] {
            assert_eq!(patience.timeout().as_secs(), expected);
            patience.on_expired();
            tokio::time::advance(RESET_AFTER / 2).await;
        }
        tokio::time::advance(RESET_AFTER / 2).await;
        assert_eq!(patience.timeout().as_secs(), 3);
    }

    #[test]
    fn slow_answers_raise_the_timeout_before_it_expires() {
        let patience = Patience::new(Duration::from_secs(3));
        for (took_ms, expected) in [(200, 3), (700, 7), (10, 7), (2000, 12)] {
            patience.on_answer(Duration::from_millis(took_ms));
            assert_eq!(patience.timeout().as_secs(), expected);
        }
    }
}
