//! The results of a run, collected round by round.

use std::collections::BTreeMap;

use super::statistics::{FaultSummary, Second, Timings};
use crate::{
    checkers,
    checkers::Finding,
    fault::Fault,
    history::{FaultPeriod, Record, Run},
    nemeses::schedule::ScheduledFault,
};

/// A kind of fault that fails this often and never succeeds is a finding. It may fail less often because of other faults.
const MIN_FAILED_ATTEMPTS: u64 = 3;
/// How many findings of each checker are shown.
const MAX_SHOWN_PER_CHECKER: usize = 5;
/// A run with fewer acknowledged operations proves too little.
const MIN_OPERATIONS: u64 = 1000;

/// The results of a run. Only the operations that findings need are kept, so that a run can last for days.
pub struct Report {
    pub(super) run: Run,
    rounds: u64,
    /// The steps of the schedule in all rounds that have begun.
    steps: Vec<ScheduledFault>,
    pub(super) findings: Vec<Finding>,
    pub(super) faults: Vec<FaultPeriod>,
    pub(super) seconds: BTreeMap<u64, Second>,
    pub(super) by_fault: BTreeMap<Fault, FaultSummary>,
    acknowledged: u64,
    failed: u64,
    /// Operations that were in progress during a fault.
    during_faults: u64,
    was_interrupted: bool,
    last_round: String,
    /// Facts that users should know, but that are no findings.
    notes: Vec<String>,
}

impl Report {
    pub fn new(run: Run) -> Self {
        Self {
            run,
            rounds: 0,
            steps: Vec::new(),
            findings: Vec::new(),
            faults: Vec::new(),
            seconds: BTreeMap::new(),
            by_fault: BTreeMap::new(),
            acknowledged: 0,
            failed: 0,
            during_faults: 0,
            was_interrupted: false,
            last_round: String::new(),
            notes: Vec::new(),
        }
    }

    /// Checks the records of a round and adds the results. `findings` are those that the records do not show.
    pub fn add(&mut self, records: &[Record], findings: Vec<Finding>) {
        let known = self.findings.len();
        self.findings.extend(findings);
        self.findings.extend(checkers::findings(records));
        self.rounds += u64::from(records.iter().any(|record| matches!(record, Record::Round { .. })));
        let timings = Timings::from_records(records);
        let faults: Vec<&FaultPeriod> = records.iter().filter_map(Record::as_fault).collect();
        for fault in &faults {
            self.during_faults += timings.in_flight(fault.began_us, fault.ended_us);
            self.by_fault.entry(fault.fault).or_default().add(fault, &timings);
        }
        self.acknowledged += timings.acknowledged();
        self.failed += timings.failed();
        self.seconds.extend(timings.by_second());
        self.last_round = format!(
            "{} operations acknowledged, {} without a response, {} faults, {} findings",
            timings.acknowledged(),
            timings.failed(),
            faults.len(),
            self.findings.len() - known
        );
        self.faults.extend(faults.into_iter().cloned());
    }

    pub fn add_steps(&mut self, steps: &[ScheduledFault]) {
        self.steps.extend_from_slice(steps);
    }

    pub fn steps(&self) -> &[ScheduledFault] {
        &self.steps
    }

    pub fn acknowledged(&self) -> u64 {
        self.acknowledged
    }

    pub fn last_round(&self) -> &str {
        &self.last_round
    }

    pub fn has_findings(&self) -> bool {
        !self.findings.is_empty()
    }

    pub fn has_enough_operations(&self) -> bool {
        self.acknowledged >= MIN_OPERATIONS
    }

    /// The run was interrupted, so a short run is no finding.
    pub fn interrupt(&mut self) {
        self.was_interrupted = true;
    }

    /// Adds findings if the run proves too little.
    pub fn finish(&mut self) {
        if self.was_interrupted {
            return;
        }
        if !self.has_enough_operations() {
            let what = format!("only {} operations were acknowledged: too few to prove anything", self.acknowledged);
            self.findings.push(Finding::new("effort", what));
        }
        if !self.faults.is_empty() && self.during_faults == 0 {
            self.findings.push(Finding::new("effort", "no operation was in progress during a fault"));
        }
        for (fault, summary) in self.by_fault.iter().filter(|(_, summary)| summary.failures == summary.count) {
            let reason =
                self.faults.iter().rev().find(|period| period.fault == *fault).and_then(|period| period.failure.as_deref());
            let what = format!("`{fault}` could never be injected: {}", reason.unwrap_or_default());
            if summary.failures >= MIN_FAILED_ATTEMPTS {
                self.findings.push(Finding::new("effort", what));
            } else {
                self.notes.push(what);
            }
        }
    }

    pub fn findings(&self) -> &[Finding] {
        &self.findings
    }

    /// The first findings of each checker, because one bug often shows in many places.
    pub fn first_findings(&self) -> impl Iterator<Item = &Finding> {
        let mut shown: BTreeMap<&str, usize> = BTreeMap::new();
        self.findings.iter().filter(move |finding| {
            let count = shown.entry(finding.checker).or_default();
            *count += 1;
            *count <= MAX_SHOWN_PER_CHECKER
        })
    }

    pub fn notes(&self) -> &[String] {
        &self.notes
    }

    /// The result of the run, in one line.
    pub fn summary_line(&self) -> String {
        let Self { rounds, acknowledged, faults, findings, .. } = self;
        let effort = format!("{acknowledged} acknowledged operations, {} faults, rounds: {rounds}", faults.len());
        match (findings.len(), self.was_interrupted) {
            (0, false) => format!("Every promise was kept: {effort}."),
            (0, true) => format!("Interrupted, with no findings until then: {effort}."),
            (count, _) => format!("Broken promises: {count} ({effort})."),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        history::{
            FORMAT, OperationOutcome,
            registers::{Action, Call, Operation, RegisterResponse},
        },
        report::render,
    };

    fn report(operations: u64, faults: impl IntoIterator<Item = FaultPeriod>) -> Report {
        let run = Run { format: FORMAT, seed: 7, command: "trireme-jepsen run --seed 7".into(), software: "<script>".into() };
        let mut report = Report::new(run);
        let operation = |number: u64| {
            let call = Call { key: format!("r/{}", number / 10), action: Action::Write(number) };
            let client = "client".into();
            let member = "master-1".into();
            let outcome = OperationOutcome::Done(RegisterResponse::Written);
            let began_us = number * 10_000;
            Record::Register(Operation { client, member, began_us, ended_us: began_us + 5_000, call, outcome })
        };
        let records: Vec<Record> = (0..operations).map(operation).chain(faults.into_iter().map(Record::Fault)).collect();
        report.add(&records, Vec::new());
        report.finish();
        report
    }

    fn fault(began_us: u64, failure: Option<&str>) -> FaultPeriod {
        let victims = vec!["master-1".into()];
        let failure = failure.map(str::to_owned);
        FaultPeriod { fault: Fault::Kill, victims, began_us, ended_us: began_us + 1_000_000, failure }
    }

    #[test]
    fn a_run_that_proves_too_little_has_findings() {
        assert!(!report(1000, Some(fault(5, None))).has_findings());
        assert!(!report(1000, Some(fault(5, Some("another fault was in the way")))).has_findings());
        for (report, expected) in [
            (report(999, None), "only 999 operations"),
            (report(1000, Some(fault(50_000_000, None))), "no operation was in progress"),
            (
                report(1000, [fault(5, Some("no root")), fault(6, Some("no root")), fault(7, Some("no root"))]),
                "`kill` could never be injected: no root",
            ),
        ] {
            assert!(report.findings()[0].what.contains(expected), "{expected}: {:?}", report.findings());
        }
    }

    #[test]
    fn the_page_shows_the_command_and_escapes_text() {
        let page = render(&report(999, Some(fault(5, None))));
        for expected in ["trireme-jepsen run --seed 7", "&lt;script&gt;", "only 999 operations", "<svg"] {
            assert!(page.contains(expected), "{expected}");
        }
        assert!(
            !page.contains("<script") && !page.contains("http://") && !page.contains("https://"),
            "the page has no external resources"
        );
    }
}
