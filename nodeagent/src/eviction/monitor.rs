//! Follows the signals over time: which conditions the node has, and which thresholds call for an eviction. No I/O.

use std::collections::{BTreeMap, BTreeSet};

use tokio::time::Instant;

use crate::capacity::eviction_thresholds::{Availability, EvictionPolicy, EvictionThresholds, Pressure, Signal};

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Urgency {
    Hard,
    Soft,
}

/// A threshold that has been crossed for its grace period.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Shortage {
    pub signal: Signal,
    pub urgency: Urgency,
    pub threshold: u64,
    pub available: u64,
}

pub struct Monitor {
    hard: EvictionThresholds,
    policy: EvictionPolicy,
    crossed_since: BTreeMap<(Signal, Urgency), Instant>,
    last_seen: BTreeMap<Pressure, Instant>,
}

impl Monitor {
    pub fn new(hard: EvictionThresholds, policy: EvictionPolicy) -> Self {
        Self { hard, policy, crossed_since: BTreeMap::new(), last_seen: BTreeMap::new() }
    }

    /// Returns the shortages in the order in which to handle them: memory first.
    pub fn observe(&mut self, signals: &[(Signal, Availability)], now: Instant) -> BTreeSet<Shortage> {
        let before = std::mem::take(&mut self.crossed_since);
        self.last_seen.retain(|_, at| now - *at < self.policy.transition_period);
        let mut shortages = BTreeSet::new();
        for &(signal, Availability { available, total }) in signals {
            let soft_grace = self.policy.soft_grace_periods.get(&signal).copied();
            for (urgency, thresholds, grace) in
                [(Urgency::Hard, &self.hard, None), (Urgency::Soft, &self.policy.soft, soft_grace)]
            {
                let is_due = |since: Instant| now - since >= grace.unwrap_or_default();
                let since = before.get(&(signal, urgency)).copied();
                let margin = if since.is_some_and(is_due) { self.policy.minimum_reclaim.reserved(signal, total) } else { 0 };
                if !thresholds.is_short(signal, Availability { available: available.saturating_sub(margin), total }) {
                    continue;
                }
                let since = since.unwrap_or(now);
                self.crossed_since.insert((signal, urgency), since);
                self.last_seen.insert(signal.pressure(), now);
                if is_due(since) {
                    shortages.insert(Shortage { signal, urgency, threshold: thresholds.reserved(signal, total), available });
                }
            }
        }
        shortages
    }

    pub fn pressure(&self) -> BTreeSet<Pressure> {
        self.last_seen.keys().copied().collect()
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    #[test]
    fn pressure_follows_the_kubelets_thresholds() {
        for (signal, enough, total, pressure) in [
            (Signal::MemoryAvailable, 100 << 20, 1 << 30, Pressure::Memory),
            (Signal::NodefsAvailable, 100, 1000, Pressure::Disk),
            (Signal::NodefsInodesFree, 5, 100, Pressure::Disk),
            (Signal::ImagefsAvailable, 15, 100, Pressure::Disk),
            (Signal::ImagefsInodesFree, 5, 100, Pressure::Disk),
            (Signal::PidAvailable, 5, 100, Pressure::Pid),
        ] {
            let mut monitor = Monitor::new(EvictionThresholds::default(), EvictionPolicy::default());
            for (available, expected) in [(enough, None), (enough - 1, Some(pressure))] {
                monitor.observe(&[(signal, Availability { available, total })], Instant::now());
                assert_eq!(monitor.pressure(), expected.into_iter().collect(), "{signal:?}");
            }
        }
    }

    #[test]
    fn soft_thresholds_wait_and_conditions_last() {
        let policy = EvictionPolicy {
            soft: "memory.available<200".parse().unwrap(),
            soft_grace_periods: [(Signal::MemoryAvailable, Duration::from_secs(30))].into(),
            minimum_reclaim: "memory.available<50".parse().unwrap(),
            ..EvictionPolicy::default()
        };
        let mut monitor = Monitor::new("memory.available<100".parse().unwrap(), policy);
        let start = Instant::now();
        for (case, second, available, conditions, urgency) in [
            ("enough", 0, 200, 0, None),
            ("the condition does not wait", 10, 199, 1, None),
            ("a recovery", 20, 200, 1, None),
            ("the grace period starts again", 40, 199, 1, None),
            ("a hard threshold does not wait", 50, 99, 1, Some(Urgency::Hard)),
            ("too little was reclaimed", 60, 149, 1, Some(Urgency::Hard)),
            ("the grace period is over", 70, 150, 1, Some(Urgency::Soft)),
            ("within the transition period", 369, 250, 1, None),
            ("after it", 370, 250, 0, None),
        ] {
            let signals = [(Signal::MemoryAvailable, Availability { available, total: 1000 })];
            let shortages = monitor.observe(&signals, start + Duration::from_secs(second));
            assert_eq!((monitor.pressure().len(), shortages.first().map(|first| first.urgency)), (conditions, urgency), "{case}");
        }
    }
}
