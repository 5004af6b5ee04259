//! Times at which an object must be reconciled although nothing has changed.

use std::time::Duration;

use jiff::{SignedDuration, Timestamp};
use trireme_controlloop::Next;

/// Timers do not follow a wall clock that is set, and the queue keeps the key of a deleted object until its timer ends.
const MAX_WAIT: Duration = Duration::from_secs(10 * 60);

/// Saturates, because users choose the seconds.
pub fn plus_seconds(time: Timestamp, seconds: i64) -> Timestamp {
    time.saturating_add(SignedDuration::from_secs(seconds)).unwrap_or(Timestamp::MAX)
}

/// How long to wait before looking at the clock again.
pub fn wait_until(time: Timestamp, now: Timestamp) -> Duration {
    Duration::try_from(time.duration_since(now)).unwrap_or_default().min(MAX_WAIT)
}

pub fn next_pass(time: Option<Timestamp>, now: Timestamp) -> Next {
    time.map_or(Next::Done, |time| Next::After(wait_until(time, now)))
}
