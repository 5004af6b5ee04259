//! Decides whether the masters have levelled off. No I/O.

use std::{collections::BTreeSet, ops::Range};

use serde::Serialize;

/// One master at one time.
#[derive(Clone, Debug, Serialize)]
pub struct Sample {
    /// Since the churn began.
    pub seconds: f64,
    pub master: String,
    pub memory_mib: f64,
    pub disk_mib: f64,
    pub events: f64,
}

/// A number that must level off, and by how much it may still grow.
struct Limit {
    name: &'static str,
    read: fn(&Sample) -> f64,
    growth_percent: f64,
    /// In addition to the percentage, because small values vary more.
    noise: f64,
}

/// If no Event expired, their number would grow by a fifth between the two periods of a default run. The disk varies most,
/// because the log is purged and RocksDB compacts in large steps.
const LIMITS: [Limit; 3] = [
    Limit { name: "memory (MiB)", read: |sample| sample.memory_mib, growth_percent: 5.0, noise: 16.0 },
    Limit { name: "disk (MiB)", read: |sample| sample.disk_mib, growth_percent: 10.0, noise: 32.0 },
    Limit { name: "Events", read: |sample| sample.events, growth_percent: 10.0, noise: 50.0 },
];

/// The averages of one number in the first and the second half of the time that is judged.
#[derive(Clone, Debug, PartialEq, Serialize)]
pub struct Trend {
    pub master: String,
    pub name: &'static str,
    pub earlier: f64,
    pub later: f64,
    pub has_levelled_off: bool,
}

/// Why a run proves nothing.
#[derive(Debug, PartialEq, Eq)]
pub enum Inconclusive {
    TooFewSamples,
    /// The number of Events was zero, or fell by half, so the load was not steady.
    LoadStopped,
}

/// The trends of all masters in the time `judged`, which begins when the first Events have expired.
pub fn trends(samples: &[Sample], judged: Range<f64>) -> Result<Vec<Trend>, Inconclusive> {
    let middle = f64::midpoint(judged.start, judged.end);
    let masters: BTreeSet<&str> = samples.iter().map(|sample| sample.master.as_str()).collect();
    let mut trends = Vec::new();
    for master in masters {
        let averages = |read| {
            let earlier = average(samples, master, judged.start..middle, read)?;
            Ok((earlier, average(samples, master, middle..judged.end, read)?))
        };
        let (earlier_events, later_events) = averages(|sample| sample.events)?;
        if later_events <= earlier_events / 2.0 {
            return Err(Inconclusive::LoadStopped);
        }
        for Limit { name, read, growth_percent, noise } in LIMITS {
            let (earlier, later) = averages(read)?;
            let has_levelled_off = later - earlier <= earlier * growth_percent / 100.0 + noise;
            trends.push(Trend { master: master.to_owned(), name, earlier, later, has_levelled_off });
        }
    }
    if trends.is_empty() { Err(Inconclusive::TooFewSamples) } else { Ok(trends) }
}

fn average(samples: &[Sample], master: &str, period: Range<f64>, read: fn(&Sample) -> f64) -> Result<f64, Inconclusive> {
    let selected = samples.iter().filter(|sample| sample.master == master && period.contains(&sample.seconds));
    let values: Vec<f64> = selected.map(read).collect();
    if values.len() < 3 {
        return Err(Inconclusive::TooFewSamples);
    }
    Ok(values.iter().sum::<f64>() / values.len() as f64)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// What grows in a run of 90 minutes. In the first master everything grows for an hour. `change` alters the second one.
    fn growing(change: fn(&mut Sample, f64)) -> Result<Vec<String>, Inconclusive> {
        let mut samples = Vec::new();
        for minute in (0..90).map(f64::from) {
            let filled = minute.min(60.0);
            let mut sample = Sample {
                seconds: minute * 60.0,
                master: "a".into(),
                memory_mib: 200.0 + 6.0 * filled,
                disk_mib: 100.0 + 2.0 * filled,
                events: 3600.0 * filled,
            };
            samples.push(sample.clone());
            sample.master = "b".into();
            change(&mut sample, minute);
            samples.push(sample);
        }
        let trends = trends(&samples, 3660.0..5400.0)?;
        Ok(trends
            .iter()
            .filter(|trend| !trend.has_levelled_off)
            .map(|trend| format!("{} {}", trend.master, trend.name))
            .collect())
    }

    #[test]
    fn only_growth_after_the_first_hour_fails() {
        assert_eq!(growing(|_, _| {}), Ok(vec![]));
        assert_eq!(growing(|sample, minute| sample.disk_mib += minute % 8.0 * 16.0), Ok(vec![]), "the log is purged in steps");
        assert_eq!(growing(|sample, minute| sample.memory_mib += 5.0 * minute), Ok(vec!["b memory (MiB)".into()]));
        assert_eq!(growing(|sample, minute| sample.disk_mib += 10.0 * minute), Ok(vec!["b disk (MiB)".into()]));
        assert_eq!(growing(|sample, minute| sample.events = 3600.0 * minute), Ok(vec!["b Events".into()]));
    }

    #[test]
    fn a_run_without_load_or_samples_does_not_pass() {
        assert_eq!(growing(|sample, _| sample.events = 0.0), Err(Inconclusive::LoadStopped));
        assert_eq!(growing(|sample, _| sample.seconds = sample.seconds.min(4000.0)), Err(Inconclusive::TooFewSamples));
        assert_eq!(trends(&[], 0.0..1.0), Err(Inconclusive::TooFewSamples));
    }
}
