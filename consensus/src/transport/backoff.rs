//! The back-off between masters: how long a leader waits before it tries to reach a follower again ([`follower_delays`]), and when a
//! follower opens its stream to the leader again, and logs that ([`ReconnectBackoff`]).

use std::time::Duration;

use tokio::time::Instant;

/// The delay after the first disconnect. It doubles at each further one, up to the longest.
const MIN_DELAY: Duration = Duration::from_millis(20);
/// The longest delay. A stream that lasted longer did not fail to open.
const MAX_DELAY: Duration = Duration::from_millis(500);
/// Disconnects are logged at most this often.
const LOG_INTERVAL: Duration = Duration::from_secs(10);

/// The delays between a leader's attempts to reach a follower. They are short, because a member that restarts is soon back.
const FOLLOWER_DELAYS_MS: [u64; 5] = [10, 20, 50, 100, 200];

/// The delays of a leader, without an end: the last one repeats.
pub fn follower_delays() -> impl Iterator<Item = Duration> + Send + 'static {
    let last = FOLLOWER_DELAYS_MS[FOLLOWER_DELAYS_MS.len() - 1];
    FOLLOWER_DELAYS_MS.into_iter().chain(std::iter::repeat(last)).map(Duration::from_millis)
}

/// What to do after a disconnect.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Reconnect {
    /// How long to wait before the stream is opened again.
    pub delay: Duration,
    /// The number of disconnects since the last log message, if one is due now.
    pub log: Option<u32>,
}

/// The disconnects from one target so far.
#[derive(Debug, Default)]
pub struct ReconnectBackoff {
    /// How often in a row the stream broke soon after it was opened.
    failures: u32,
    unlogged: u32,
    logged_at: Option<Instant>,
}

impl ReconnectBackoff {
    /// Call this when a stream that was opened at `opened` breaks at `now`.
    pub fn on_disconnect(&mut self, opened: Instant, now: Instant) -> Reconnect {
        let lasted = now.saturating_duration_since(opened);
        self.failures = if lasted > MAX_DELAY { 1 } else { self.failures.saturating_add(1) };
        let doublings = 2_u32.saturating_pow(self.failures - 1);
        let delay = MIN_DELAY.saturating_mul(doublings).min(MAX_DELAY);
        self.unlogged = self.unlogged.saturating_add(1);
        let is_log_due = self.logged_at.is_none_or(|last| now.saturating_duration_since(last) >= LOG_INTERVAL);
        if is_log_due {
            self.logged_at = Some(now);
        }
        Reconnect { delay, log: is_log_due.then(|| std::mem::take(&mut self.unlogged)) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_stream_that_keeps_breaking_is_opened_and_logged_less_often() {
        let start = Instant::now();
        let mut now = start;
        let mut backoff = ReconnectBackoff::default();
        let mut delays = Vec::new();
        let mut logs = Vec::new();
        while now < start + Duration::from_secs(25) {
            let reconnect = backoff.on_disconnect(now, now);
            delays.push(reconnect.delay.as_millis());
            logs.extend(reconnect.log.map(|times| ((now - start).as_secs(), times)));
            now += reconnect.delay;
        }
        assert_eq!(delays[..7], [20, 40, 80, 160, 320, 500, 500]);
        assert_eq!(logs, [(0, 1), (10, 24), (20, 20)]);
    }

    #[test]
    fn a_stream_that_has_lasted_is_opened_again_soon() {
        let start = Instant::now();
        let mut backoff = ReconnectBackoff::default();
        for _ in 0..100 {
            backoff.on_disconnect(start, start);
        }
        let opened = start + MAX_DELAY;
        let after = |seconds| opened + Duration::from_secs(seconds);
        assert_eq!(backoff.on_disconnect(opened, after(0)).delay, MAX_DELAY);
        assert_eq!(backoff.on_disconnect(opened, after(5)), Reconnect { delay: MIN_DELAY, log: None });
        assert_eq!(backoff.on_disconnect(opened, after(60)), Reconnect { delay: MIN_DELAY, log: Some(102) });
    }
}
