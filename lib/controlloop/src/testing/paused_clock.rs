//! A wall clock for tests that run on tokio's paused time.

use std::sync::Arc;

use jiff::Timestamp;
use tokio::time::Instant;
use trireme_primitives::clock::Clock;

/// Starts at 2026-01-01T00:00:00Z and follows the paused time of tokio.
pub struct PausedClock(Instant);

impl PausedClock {
    pub fn start() -> Arc<dyn Clock> {
        Arc::new(Self(Instant::now()))
    }
}

impl Clock for PausedClock {
    fn now(&self) -> Timestamp {
        Timestamp::constant(1_767_225_600, 0) + self.0.elapsed()
    }
}
