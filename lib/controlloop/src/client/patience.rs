//! A timeout that grows when it keeps expiring.
//!
//! A short timeout finds a dead master quickly. But when the masters are only overloaded, thousands of nodes would give up and
//! connect again, and their handshakes alone would keep the masters overloaded.

use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;

const MAX_DOUBLINGS: u32 = 2;
/// The timeout is the shortest again when it has not expired for this long.
const RESET_AFTER: Duration = Duration::from_secs(120);

pub struct Patience {
    shortest: Duration,
    /// When the timeout last expired, and the longer timeout that applies from then on.
    raised: Mutex<Option<(Instant, Duration)>>,
}

impl Patience {
    pub fn new(shortest: Duration) -> Self {
        Self { shortest, raised: Mutex::default() }
    }

    pub fn timeout(&self) -> Duration {
        self.raised.lock().filter(|(at, _)| at.elapsed() < RESET_AFTER).map_or(self.shortest, |(_, timeout)| timeout)
    }

    pub fn on_expired(&self) {
        let longer = (self.timeout() * 2).min(self.shortest * (1 << MAX_DOUBLINGS));
        *self.raised.lock() = Some((Instant::now(), longer));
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
}
