//! Turns counters of CPU time into rates. No I/O.

use std::{
    collections::{HashMap, VecDeque},
    path::{Path, PathBuf},
    time::Duration,
};

use tokio::time::Instant;

/// How often the counters are recorded. A rate covers one to two intervals.
pub const INTERVAL: Duration = Duration::from_secs(5);
/// A rate over a shorter time is mostly noise.
const MIN_WINDOW: Duration = Duration::from_secs(1);
const KEPT_RECORDS: usize = 2;

/// Nanoseconds of CPU time, by cgroup.
pub type Counters = HashMap<PathBuf, u64>;

/// The last records, the oldest first.
#[derive(Default)]
pub struct History(VecDeque<(Instant, Counters)>);

impl History {
    pub fn record(&mut self, now: Instant, counters: Counters) {
        if self.0.len() == KEPT_RECORDS {
            self.0.pop_front();
        }
        self.0.push_back((now, counters));
    }

    /// The rate since the oldest record of the counter.
    pub fn nano_cores(&self, key: &Path, cpu_ns: u64, now: Instant) -> Option<u64> {
        self.0.iter().find_map(|(at, counters)| rate(cpu_ns.checked_sub(*counters.get(key)?)?, now - *at))
    }
}

/// The rate of a container that is too young to be in a record. An older one's average would say little about the present.
pub fn since_start(cpu_ns: u64, age: Duration) -> Option<u64> {
    if age <= INTERVAL * 2 { rate(cpu_ns, age) } else { None }
}

fn rate(cpu_ns: u64, window: Duration) -> Option<u64> {
    (window >= MIN_WINDOW).then(|| (cpu_ns as f64 / window.as_secs_f64()) as u64)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_rate_covers_only_the_last_seconds() {
        let start = Instant::now();
        let at = |millis| start + Duration::from_millis(millis);
        let mut history = History::default();
        history.record(at(0), [("old".into(), 0)].into());
        history.record(at(5000), [("old".into(), 9000)].into());
        history.record(at(10_000), [("old".into(), 9500), ("new".into(), 100)].into());
        for (case, key, cpu_ns, millis, expected) in [
            ("earlier load is forgotten", "old", 9700, 12_000, Some(100)),
            ("one record is enough", "new", 500, 12_000, Some(200)),
            ("the window is too short", "new", 500, 10_100, None),
            ("the cgroup was created again", "old", 5, 12_000, None),
            ("never recorded", "other", 5, 12_000, None),
        ] {
            assert_eq!(history.nano_cores(Path::new(key), cpu_ns, at(millis)), expected, "{case}");
        }
        assert_eq!([0, 2, 60].map(|age| since_start(600, Duration::from_secs(age))), [None, Some(300), None]);
    }
}
