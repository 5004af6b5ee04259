//! Counts and durations of operations, by second and by fault.

use std::collections::BTreeMap;

use crate::{
    checkers::availability::{acknowledged_writes, longest_gap},
    history::{FaultPeriod, Record, Timing},
};

/// The operations of one round.
pub struct Timings {
    samples: Vec<Timing>,
    acknowledged_writes: Vec<u64>,
}

/// The operations that ended in one second of a run.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Second {
    pub reads: u64,
    pub writes: u64,
    pub failures: u64,
    /// Of acknowledged operations.
    pub median_us: u64,
    pub p99_us: u64,
}

/// How a kind of fault affected clients.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct FaultSummary {
    pub count: u64,
    pub failures: u64,
    pub acknowledged: u64,
    pub unanswered: u64,
    /// The longest time without an acknowledged write.
    pub longest_gap_us: u64,
}

impl Timings {
    pub fn from_records(records: &[Record]) -> Self {
        Self { samples: records.iter().filter_map(Record::timing).collect(), acknowledged_writes: acknowledged_writes(records) }
    }

    fn count(&self, counts: impl Fn(&Timing) -> bool) -> u64 {
        self.samples.iter().filter(|sample| counts(sample)).count() as u64
    }

    pub fn acknowledged(&self) -> u64 {
        self.count(|sample| sample.is_done)
    }

    pub fn failed(&self) -> u64 {
        self.count(|sample| !sample.is_done)
    }

    /// Counts the operations that were in progress at any time of a period.
    pub fn in_flight(&self, from_us: u64, through_us: u64) -> u64 {
        self.count(|sample| sample.began_us <= through_us && sample.ended_us >= from_us)
    }

    pub fn by_second(&self) -> BTreeMap<u64, Second> {
        let mut ended: BTreeMap<u64, Vec<Timing>> = BTreeMap::new();
        for sample in &self.samples {
            ended.entry(sample.ended_us / 1_000_000).or_default().push(*sample);
        }
        ended.into_iter().map(|(second, samples)| (second, Second::of(&samples))).collect()
    }
}

impl Second {
    fn of(samples: &[Timing]) -> Self {
        let done = || samples.iter().filter(|sample| sample.is_done);
        let mut durations: Vec<u64> = done().map(|sample| sample.ended_us.saturating_sub(sample.began_us)).collect();
        durations.sort_unstable();
        let quantile = |percent: usize| durations.get((durations.len() * percent / 100).min(durations.len().saturating_sub(1)));
        let writes = done().filter(|sample| sample.is_write).count() as u64;
        Self {
            reads: durations.len() as u64 - writes,
            writes,
            failures: (samples.len() - durations.len()) as u64,
            median_us: quantile(50).copied().unwrap_or(0),
            p99_us: quantile(99).copied().unwrap_or(0),
        }
    }

    /// Merges seconds for charts with fewer points. Keeps the worst durations.
    pub fn merge(self, other: Self) -> Self {
        Self {
            reads: self.reads + other.reads,
            writes: self.writes + other.writes,
            failures: self.failures + other.failures,
            median_us: self.median_us.max(other.median_us),
            p99_us: self.p99_us.max(other.p99_us),
        }
    }
}

impl FaultSummary {
    pub fn add(&mut self, fault: &FaultPeriod, timings: &Timings) {
        let inside = |sample: &Timing| (fault.began_us..=fault.ended_us).contains(&sample.ended_us);
        let gap = longest_gap(&timings.acknowledged_writes, fault.began_us, fault.ended_us);
        self.count += 1;
        self.failures += u64::from(fault.failure.is_some());
        self.acknowledged += timings.count(|sample| inside(sample) && sample.is_done);
        self.unanswered += timings.count(|sample| inside(sample) && !sample.is_done);
        self.longest_gap_us = self.longest_gap_us.max(gap.map_or(0, |(_, lasted)| lasted));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_second_has_the_median_of_acknowledged_operations() {
        let sample = |ended_us, is_done| Timing { began_us: 0, ended_us, is_write: ended_us > 15, is_done };
        let second = Second::of(&[sample(10, true), sample(20, true), sample(30, true), sample(99, false)]);
        assert_eq!(second, Second { reads: 1, writes: 2, failures: 1, median_us: 20, p99_us: 30 });
        assert_eq!(Second::of(&[]), Second::default());
        assert_eq!(second.merge(Second { median_us: 25, ..Second::default() }).median_us, 25);
    }
}
