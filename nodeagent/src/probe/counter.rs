//! Counts the results of a probe (`pkg/kubelet/prober/worker.go`). A container's state only changes after as many equal results
//! in a row as the threshold says.

use std::time::Duration;

use k8s_openapi::api::core::v1::Probe;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ProbeResult {
    Success,
    Failure,
}

/// The intervals and thresholds of a probe, with Kubernetes' defaults.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Timing {
    pub initial_delay: Duration,
    pub period: Duration,
    pub timeout: Duration,
    pub success_threshold: u32,
    pub failure_threshold: u32,
}

impl Timing {
    pub fn of(probe: &Probe) -> Self {
        Self {
            initial_delay: seconds_or(probe.initial_delay_seconds, 0),
            period: seconds_or(probe.period_seconds, 10),
            timeout: seconds_or(probe.timeout_seconds, 1),
            success_threshold: positive_or(probe.success_threshold, 1),
            failure_threshold: positive_or(probe.failure_threshold, 3),
        }
    }
}

fn seconds_or(value: Option<i32>, default: u32) -> Duration {
    Duration::from_secs(u64::from(positive_or(value, default)))
}

fn positive_or(value: Option<i32>, default: u32) -> u32 {
    value.and_then(|value| u32::try_from(value).ok()).filter(|value| *value > 0).unwrap_or(default)
}

/// Counts equal results in a row.
#[derive(Clone, Copy, Debug)]
pub struct ResultCounter {
    success_threshold: u32,
    failure_threshold: u32,
    last: Option<(ProbeResult, u32)>,
}

impl ResultCounter {
    pub fn new(timing: Timing) -> Self {
        Self { success_threshold: timing.success_threshold, failure_threshold: timing.failure_threshold, last: None }
    }

    /// Records a result. Returns it if its threshold is reached.
    pub fn record(&mut self, result: ProbeResult) -> Option<ProbeResult> {
        let count = match self.last {
            Some((last, count)) if last == result => count.saturating_add(1),
            _ => 1,
        };
        self.last = Some((result, count));
        let threshold = match result {
            ProbeResult::Success => self.success_threshold,
            ProbeResult::Failure => self.failure_threshold,
        };
        (count >= threshold).then_some(result)
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn reached_thresholds(success_threshold: i32, failure_threshold: i32, results: &str) -> String {
        let probe =
            Probe { success_threshold: Some(success_threshold), failure_threshold: Some(failure_threshold), ..Probe::default() };
        let mut counter = ResultCounter::new(Timing::of(&probe));
        let one = |result| match counter.record(if result == 's' { ProbeResult::Success } else { ProbeResult::Failure }) {
            Some(ProbeResult::Success) => 'S',
            Some(ProbeResult::Failure) => 'F',
            None => '.',
        };
        results.chars().map(one).collect()
    }

    #[test]
    fn a_result_counts_when_its_threshold_is_reached() {
        assert_eq!(reached_thresholds(1, 3, "sffsfffs"), "S..S..FS");
        assert_eq!(reached_thresholds(2, 1, "ssfss"), ".SF.S");
        assert_eq!(reached_thresholds(1, 1, "fs"), "FS");
    }

    #[test]
    fn the_defaults_are_those_of_kubernetes() {
        let timing = Timing::of(&Probe::default());
        assert_eq!((timing.period.as_secs(), timing.timeout.as_secs()), (10, 1));
        assert_eq!((timing.success_threshold, timing.failure_threshold), (1, 3));
    }

    proptest! {
        /// The failure threshold is reached exactly when the last `threshold` results were failures.
        #[test]
        fn the_failure_threshold_depends_on_the_last_results(results in "[sf]{0,40}", threshold in 1..6_i32) {
            let reached = reached_thresholds(1, threshold, &results);
            let threshold = usize::try_from(threshold).unwrap();
            for (index, result) in reached.chars().enumerate() {
                let tail = &results[(index + 1).saturating_sub(threshold)..=index];
                let failing = tail.len() == threshold && tail.chars().all(|result| result == 'f');
                prop_assert_eq!(result == 'F', failing);
            }
        }
    }
}
