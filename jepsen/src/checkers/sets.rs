//! Checks that sets lose no elements, contain no unexpected ones, and that no element is added twice.

use std::collections::{BTreeMap, BTreeSet};

use super::finding::Finding;
use crate::history::{
    OperationOutcome, Record,
    sets::{Call, Operation},
};

const CHECKER: &str = "sets";

#[derive(Default)]
struct Set<'a> {
    additions: BTreeMap<u64, &'a Operation>,
    reads: Vec<(&'a Operation, &'a BTreeSet<u64>, &'a BTreeSet<u64>)>,
}

pub fn findings(records: &[Record]) -> Vec<Finding> {
    let mut sets: BTreeMap<u64, Set<'_>> = BTreeMap::new();
    for record in records {
        let Record::Set(operation) = record else { continue };
        match (&operation.call, &operation.outcome) {
            (Call::Add { set, element }, _) => drop(sets.entry(*set).or_default().additions.insert(*element, operation)),
            (Call::Read { set }, OperationOutcome::Done(found)) => {
                sets.entry(*set).or_default().reads.push((operation, &found.present, &found.repeated));
            }
            (Call::Read { .. }, _) => {}
        }
    }
    sets.into_iter().flat_map(|(number, set)| check_set(number, &set)).collect()
}

fn check_set(number: u64, set: &Set<'_>) -> Vec<Finding> {
    let mut findings = Vec::new();
    let mut find = |read: &Operation, what: String, elements: Vec<u64>| {
        if elements.is_empty() {
            return;
        }
        let additions = elements.iter().take(5).filter_map(|element| set.additions.get(element));
        let evidence = additions.copied().chain([read]).map(|operation| Record::Set(operation.clone())).collect();
        let what = format!("set {number}, read by {} at {}: {what}: {elements:?}", read.client, read.member);
        findings.push(Finding::at(CHECKER, what, read.began_us, evidence));
    };
    for (read, present, repeated) in &set.reads {
        let is_due = |addition: &Operation| addition.is_done() && addition.ended_us < read.began_us;
        let lost = set.additions.iter().filter(|(element, addition)| is_due(addition) && !present.contains(element));
        find(read, "acknowledged but missing".into(), lost.map(|(element, _)| *element).collect());
        let can_be_there = |element: &u64| {
            let addition = set.additions.get(element);
            addition.is_some_and(|addition| {
                !matches!(addition.outcome, OperationOutcome::Refused(_)) && addition.began_us <= read.ended_us
            })
        };
        let invented = present.iter().filter(|element| !can_be_there(element));
        find(read, "present although refused or not added yet".into(), invented.copied().collect());
        find(read, "added once but applied more than once".into(), repeated.iter().copied().collect());
    }
    for (earlier, later) in ordered(&set.reads) {
        let gone = earlier.1.difference(later.1).copied().collect();
        find(later.0, format!("read by {} before but missing now", earlier.0.client), gone);
    }
    findings
}

type Read<'a> = (&'a Operation, &'a BTreeSet<u64>, &'a BTreeSet<u64>);

/// Pairs each read with the last one that ended before it began. Sets only grow, so these pairs show every loss.
fn ordered<'a, 'b>(reads: &'b [Read<'a>]) -> Vec<(&'b Read<'a>, &'b Read<'a>)> {
    let last_before = |later: &Read<'_>| {
        let over = reads.iter().filter(|earlier| earlier.0.ended_us < later.0.began_us);
        over.max_by_key(|earlier| earlier.0.ended_us)
    };
    reads.iter().filter_map(|later| Some((last_before(later)?, later))).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::history::sets::Elements;

    fn operation(began_us: u64, call: Call, outcome: OperationOutcome<Elements>) -> Record {
        let client = format!("client-{began_us}");
        let member = "master-1".to_owned();
        Record::Set(Operation { client, member, began_us, ended_us: began_us + 5, call, outcome })
    }

    fn add(began_us: u64, element: u64, outcome: OperationOutcome<Elements>) -> Record {
        operation(began_us, Call::Add { set: 0, element }, outcome)
    }

    fn read(began_us: u64, present: &[u64], repeated: &[u64]) -> Record {
        let [present, repeated] = [present, repeated].map(|elements| elements.iter().copied().collect());
        operation(began_us, Call::Read { set: 0 }, OperationOutcome::Done(Elements { present, repeated }))
    }

    fn history(last: Record) -> Vec<Finding> {
        findings(&[
            add(0, 1, OperationOutcome::Done(Elements::default())),
            add(10, 2, OperationOutcome::Unknown("no response in time".into())),
            add(20, 3, OperationOutcome::Refused("no leader".into())),
            read(30, &[1, 2], &[]),
            last,
        ])
    }

    #[test]
    fn each_violation_is_found() {
        assert_eq!(history(read(40, &[1, 2], &[])), []);
        for (last, expected) in [
            (read(40, &[2], &[]), "acknowledged but missing: [1]"),
            (read(40, &[1], &[]), "read by client-30 before but missing now: [2]"),
            (read(40, &[1, 2, 3], &[]), "present although refused or not added yet: [3]"),
            (read(40, &[1, 2, 9], &[]), "present although refused or not added yet: [9]"),
            (read(40, &[1, 2], &[2]), "added once but applied more than once: [2]"),
        ] {
            let found = history(last);
            assert!(found.iter().any(|finding| finding.what.ends_with(expected)), "{expected}: {found:?}");
        }
    }
}
