//! Remembers why each unschedulable pod waits, so that its status is written only when the reason changes and not after every
//! attempt.

use std::{collections::HashMap, sync::Arc};

use jiff::{SignedDuration, Timestamp};

/// An unchanged status is written again after this time.
const REPEAT_AFTER: SignedDuration = SignedDuration::from_mins(6);
/// Fewer reports are never cleaned up.
const MIN_REPORTS_TO_CLEAN_UP: usize = 256;

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct UnschedulableReport {
    pub message: String,
    /// When the first attempt to schedule the pod failed.
    pub since: Timestamp,
    /// Whether the pod's status has another message or generation, or was written more than [`REPEAT_AFTER`] ago.
    pub must_update_status: bool,
    generation: i64,
    status_written: Timestamp,
}

/// The last report about each unschedulable pod, by uid.
#[derive(Debug, Default)]
pub struct UnschedulableReports {
    reports: HashMap<Arc<str>, UnschedulableReport>,
    left_by_clean_up: usize,
}

impl UnschedulableReports {
    pub fn update(&mut self, uid: &Arc<str>, generation: i64, message: String, now: Timestamp) -> UnschedulableReport {
        let earlier = self.reports.get(uid);
        let same = earlier.filter(|one| one.message == message && one.generation == generation);
        let repeated = same.filter(|one| now.duration_since(one.status_written) < REPEAT_AFTER);
        let report = UnschedulableReport {
            message,
            generation,
            since: earlier.map_or(now, |earlier| earlier.since),
            must_update_status: repeated.is_none(),
            status_written: repeated.map_or(now, |repeated| repeated.status_written),
        };
        self.reports.insert(Arc::clone(uid), report.clone());
        report
    }

    /// Removes the reports of pods that no longer wait, each time the number of reports has doubled.
    pub fn clean_up(&mut self, is_waiting: impl Fn(&str) -> bool) {
        if self.reports.len() >= MIN_REPORTS_TO_CLEAN_UP.max(2 * self.left_by_clean_up) {
            self.reports.retain(|uid, _| is_waiting(uid));
            self.left_by_clean_up = self.reports.len();
        }
    }

    pub fn remove(&mut self, uid: &str) {
        self.reports.remove(uid);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_status_is_updated_when_the_reason_changes_or_after_a_while() {
        let uid: Arc<str> = "u".into();
        let at = |seconds: i64| Timestamp::from_second(seconds).unwrap();
        let mut reports = UnschedulableReports::default();
        let mut update = |message: &str, seconds: i64| {
            let report = reports.update(&uid, 1, message.to_owned(), at(seconds));
            (report.must_update_status, report.since)
        };
        assert_eq!(update("a", 1), (true, at(1)));
        assert_eq!(update("a", 2), (false, at(1)));
        assert_eq!(update("b", 3), (true, at(1)));
        assert_eq!(update("b", 4), (false, at(1)));
        assert_eq!(update("b", 3 + 360), (true, at(1)));
        assert!(reports.update(&uid, 2, "b".to_owned(), at(364)).must_update_status, "the pod has changed");
    }

    #[test]
    fn cleaning_up_costs_a_constant_for_each_report() {
        let mut reports = UnschedulableReports::default();
        let checks = std::cell::Cell::new(0);
        for number in 0..10_000 {
            reports.update(&number.to_string().into(), 1, String::new(), Timestamp::UNIX_EPOCH);
            reports.clean_up(|uid| {
                checks.set(checks.get() + 1);
                uid.ends_with('0')
            });
        }
        assert!(checks.get() <= 20_000 && reports.reports.len() <= 2000, "{checks:?} {}", reports.reports.len());
    }
}
