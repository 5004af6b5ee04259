//! Merges the writes of a status that only bring good news. Each write also causes a write of the Deployment's status.

use std::time::Duration;

use tokio::time::Instant;

use super::owner::Counts;

/// Good news waits this long after a write while a Deployment may need it for the next step of a rollout.
const INTERVAL_DURING_ROLLOUT: Duration = Duration::from_millis(200);
/// The same afterwards, when pods are only replaced.
const INTERVAL_AFTER_ROLLOUT: Duration = Duration::from_secs(1);

/// The last write of an owner's status.
#[derive(Clone, Copy, Debug)]
pub struct StatusWrite {
    at: Instant,
    counts: Counts,
    /// Whether a status has shown all pods of this generation as available.
    is_rolled_out: bool,
}

impl StatusWrite {
    pub fn new(counts: Counts, wanted_replicas: i32, previous: Option<Self>, now: Instant) -> Self {
        let was_rolled_out = previous
            .is_some_and(|previous| previous.is_rolled_out && previous.counts.observed_generation == counts.observed_generation);
        let is_complete = counts.replicas == wanted_replicas && counts.available == wanted_replicas;
        Self { at: now, counts, is_rolled_out: was_rolled_out || is_complete }
    }

    /// How long the next write can wait. Others must know at once of a new generation, and of fewer ready pods.
    pub fn delay_of(&self, counts: Counts, now: Instant) -> Option<Duration> {
        if counts.observed_generation != self.counts.observed_generation || counts.ready < self.counts.ready {
            return None;
        }
        let interval = if self.is_rolled_out { INTERVAL_AFTER_ROLLOUT } else { INTERVAL_DURING_ROLLOUT };
        interval.checked_sub(now - self.at).filter(|delay| !delay.is_zero())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_good_news_waits_and_it_waits_longer_after_a_rollout() {
        let counts = |(observed_generation, ready)| Counts {
            replicas: 3,
            ready,
            available: ready,
            observed_generation,
            ..Counts::default()
        };
        // The generation and the ready pods, of three, in the earlier writes and in the next one; the delay in milliseconds.
        let cases: [(&[(i64, i32)], _, _); 6] = [
            (&[(1, 1)], (1, 2), Some(200)),
            (&[(1, 3), (1, 1), (1, 2)], (1, 3), Some(1000)),
            (&[(1, 3), (2, 2)], (2, 3), Some(200)),
            (&[(1, 3)], (1, 2), None),
            (&[(1, 3), (1, 2)], (1, 1), None),
            (&[(1, 3)], (2, 3), None),
        ];
        let now = Instant::now();
        for (earlier, next, expected) in cases {
            let last = earlier
                .iter()
                .fold(None, |previous, written| Some(StatusWrite::new(counts(*written), 3, previous, now)))
                .unwrap();
            assert_eq!(last.delay_of(counts(next), now), expected.map(Duration::from_millis), "{earlier:?}, {next:?}");
            assert_eq!(last.delay_of(counts(next), now + INTERVAL_AFTER_ROLLOUT), None);
        }
    }
}
