//! Chooses faults and their times from a seed, so that a run can be repeated.

use std::{ops::Range, time::Duration};

use rand::{RngExt, rngs::StdRng, seq::SliceRandom};

use crate::fault::{Fault, FaultTarget};

/// The duration of a fault in seconds, at pace 1.
const DURATION_SECONDS: Range<f64> = 1.5..7.0;
/// What a partition of zones lasts longer, at any pace: the cluster replaces pods after about five seconds, and after an election
/// if the leader was there.
const ZONE_SECONDS: f64 = 7.0;
/// How many seconds after another fault an overlapping one starts.
const OVERLAP_DELAY_SECONDS: Range<f64> = 0.2..1.5;
/// The pause between faults that do not overlap, in seconds at pace 1.
const PAUSE_SECONDS: Range<f64> = 0.5..3.0;
/// The probability that the next fault overlaps.
const OVERLAP_PROBABILITY: f64 = 0.3;

/// One fault and its time.
#[derive(Clone, Debug, PartialEq)]
pub struct ScheduledFault {
    /// In the whole run, from 1 on.
    pub number: usize,
    /// Since the start of the round.
    pub at: Duration,
    pub duration: Duration,
    pub fault: Fault,
    pub target: FaultTarget,
    /// The seed for the fault's own random choices.
    pub seed: u64,
}

/// Chooses faults. Each is used once before any is repeated, also across rounds.
pub struct Schedule {
    faults: Vec<Fault>,
    /// Faults that are still to be used before any is repeated.
    next: Vec<Fault>,
    /// A factor for the duration of faults and pauses.
    pace: f64,
    /// The number of steps so far.
    count: usize,
    random: StdRng,
}

impl Schedule {
    pub fn new(faults: Vec<Fault>, pace: f64, random: StdRng) -> Self {
        Self { faults, next: Vec::new(), pace, count: 0, random }
    }

    fn next_fault(&mut self) -> Option<Fault> {
        if self.next.is_empty() {
            self.next = self.faults.clone();
            self.next.shuffle(&mut self.random);
        }
        self.next.pop()
    }

    /// The faults of the next round. All end within `length`.
    pub fn round(&mut self, length: Duration) -> Vec<ScheduledFault> {
        let end = length.as_secs_f64();
        let mut steps: Vec<ScheduledFault> = Vec::new();
        let mut at = self.pace * self.random.random_range(PAUSE_SECONDS);
        while let Some(fault) = self.next_fault() {
            let longer = if fault.partitions_zones() || fault == Fault::ZonePowerOff { ZONE_SECONDS } else { 0.0 };
            let duration = longer + self.pace * self.random.random_range(DURATION_SECONDS);
            if at + duration > end {
                // The fault keeps its turn for the next round.
                self.next.push(fault);
                break;
            }
            let targets = fault.targets();
            self.count += 1;
            steps.push(ScheduledFault {
                number: self.count,
                at: Duration::from_secs_f64(at),
                duration: Duration::from_secs_f64(duration),
                fault,
                target: targets[self.random.random_range(0..targets.len())],
                seed: self.random.random(),
            });
            let this = steps.len() - 1;
            let other = steps.len().checked_sub(2);
            let is_alone = other.is_none_or(|other| steps[other].at + steps[other].duration < steps[this].at);
            at += if is_alone && self.random.random_bool(OVERLAP_PROBABILITY) {
                self.random.random_range(OVERLAP_DELAY_SECONDS)
            } else {
                duration + self.pace * self.random.random_range(PAUSE_SECONDS)
            };
        }
        steps
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use clap::ValueEnum;
    use rand::SeedableRng;

    use super::*;

    fn rounds(seed: u64) -> Vec<Vec<ScheduledFault>> {
        let mut schedule = Schedule::new(Fault::value_variants().to_vec(), 0.7, StdRng::seed_from_u64(seed));
        (0..4).map(|_| schedule.round(Duration::from_secs(60))).collect()
    }

    #[test]
    fn the_seed_decides() {
        assert_eq!(rounds(1), rounds(1));
        assert_ne!(rounds(1), rounds(2));
    }

    #[test]
    fn every_fault_is_used_and_some_overlap() {
        for seed in 0..20 {
            let steps: Vec<ScheduledFault> = rounds(seed).into_iter().flatten().collect();
            let all = Fault::value_variants().len();
            let first: BTreeSet<Fault> = steps.iter().take(all).map(|step| step.fault).collect();
            assert_eq!(first.len(), all, "seed {seed}");
            assert!(steps.iter().all(|step| step.at + step.duration <= Duration::from_secs(60)));
            assert!(steps.windows(2).any(|pair| pair[1].at > pair[0].at && pair[1].at < pair[0].at + pair[0].duration));
        }
    }
}
