//! Checks operations on ConfigMaps: no increment is lost, no read is stale, a name has one creator, one call creates one object,
//! and no object is deleted before its finalizers are removed.

use std::collections::BTreeMap;

use serde_json::Value;

use super::{
    finding::Finding,
    object_changes::{Change, changes},
};
use crate::{
    history::{
        OperationOutcome, Record,
        objects::{Action, ObjectResponse, Operation},
    },
    workloads::objects::{COUNTER_PREFIX, GENERATED_PREFIX, VALUE},
};

const CHECKER: &str = "objects";

pub fn findings(records: &[Record]) -> Vec<Finding> {
    let operations: Vec<&Operation> = records
        .iter()
        .filter_map(|record| match record {
            Record::Object(operation) => Some(operation),
            _ => None,
        })
        .collect();
    if operations.is_empty() {
        return Vec::new();
    }
    let changes = changes(records, "core/configmaps");
    let by_revision: BTreeMap<u64, &Change<'_>> = changes.iter().map(|change| (change.revision(), change)).collect();
    let contradicted = operations.iter().filter_map(|operation| contradiction(operation, &by_revision));
    let lost = changes.iter().filter_map(lost_increment);
    contradicted.chain(lost).chain(created_twice(&changes)).chain(stale_reads(&operations)).collect()
}

/// The revision of the counter in a response, which is 0 if it did not exist yet.
fn counter_revision(operation: &Operation) -> Option<u64> {
    match operation.outcome {
        _ if !operation.call.name.starts_with(COUNTER_PREFIX) => None,
        OperationOutcome::Done(ObjectResponse::Stored(revision)) => Some(revision),
        OperationOutcome::Done(ObjectResponse::Gone) => Some(0),
        _ => None,
    }
}

/// Finds reads of a counter that return an older revision than any client had been given before they began.
fn stale_reads(operations: &[&Operation]) -> Vec<Finding> {
    let mut responses: Vec<(&Operation, u64)> =
        operations.iter().filter_map(|operation| Some((*operation, counter_revision(operation)?))).collect();
    responses.sort_by_key(|(operation, _)| operation.ended_us);
    // For each counter, the responses that had a newer revision than all earlier ones.
    let mut advances: BTreeMap<&str, Vec<(&Operation, u64)>> = BTreeMap::new();
    let mut findings = Vec::new();
    for (operation, revision) in responses {
        let advances = advances.entry(&operation.call.name).or_default();
        let before = &advances[..advances.partition_point(|(earlier, _)| earlier.ended_us < operation.began_us)];
        if let Some(&(earlier, newest)) = before.last()
            && revision < newest
        {
            let Operation { member, call, .. } = operation;
            let what = format!("{member} served {} at revision {revision}, after a client had seen revision {newest}", call.name);
            let evidence = vec![Record::Object(earlier.clone()), Record::Object(operation.clone())];
            findings.push(Finding::at(CHECKER, what, operation.ended_us, evidence));
        }
        if advances.last().is_none_or(|(_, newest)| revision > *newest) {
            advances.push((operation, revision));
        }
    }
    findings
}

fn value(object: Option<&Value>) -> Option<&str> {
    object?["data"][VALUE].as_str()
}

/// Finds a response that contradicts the changes of the store.
fn contradiction(operation: &Operation, by_revision: &BTreeMap<u64, &Change<'_>>) -> Option<Finding> {
    let OperationOutcome::Done(response) = &operation.outcome else { return None };
    let call = &operation.call;
    let evidence = || vec![Record::Object(operation.clone())];
    if (&call.action, response) == (&Action::Read, &ObjectResponse::Gone) {
        let what = format!("{} was deleted before its finalizer was removed", call.name);
        return Some(Finding::at(CHECKER, what, operation.ended_us, evidence()));
    }
    let ObjectResponse::Stored(revision) = response else { return None };
    let (expected, creates) = match &call.action {
        Action::CountTo(number) => (number.to_string(), *number == 1),
        Action::Claim(owner) | Action::Generate(owner) => (owner.clone(), true),
        Action::Hold => ("held".to_owned(), true),
        Action::GetCounter | Action::ListCounter | Action::Delete | Action::Read | Action::Release => return None,
    };
    let change = by_revision.get(revision).filter(|change| match call.action {
        Action::Generate(_) => change.name.starts_with(&call.name),
        _ => change.name == call.name,
    });
    let happened = change
        .is_some_and(|change| value(change.object.as_ref()) == Some(&expected) && (change.event.now.version == 1) == creates);
    let found = change.map(|change| change.event);
    if happened {
        return None;
    }
    let what = format!("{}: {call:?} was acknowledged at revision {revision}, which contains {found:?}", operation.client);
    Some(Finding::at(CHECKER, what, operation.ended_us, evidence()))
}

/// Finds objects with generated names that come from the same call.
fn created_twice(changes: &[Change<'_>]) -> Vec<Finding> {
    let mut names = BTreeMap::new();
    let mut findings = Vec::new();
    for change in changes.iter().filter(|change| change.name.starts_with(GENERATED_PREFIX)) {
        let Some(call) = value(change.object.as_ref()) else { continue };
        if let Some(first) = names.insert(call, change.name) {
            let what = format!("one call created two objects, {first} and {}: it was applied more than once", change.name);
            findings.push(Finding { evidence: vec![Record::Change(change.event.clone())], ..Finding::new(CHECKER, what) });
        }
    }
    findings
}

/// Finds a counter that did not grow by one.
fn lost_increment(change: &Change<'_>) -> Option<Finding> {
    let name = change.name;
    let revision = change.revision();
    let before = counter_value(&change.previous()?)?;
    let after = counter_value(change.object.as_ref()?)?;
    if !name.starts_with(COUNTER_PREFIX) || after == before + 1 {
        return None;
    }
    let what = format!("{name} went from {before} to {after} at revision {revision}: an increment was lost");
    Some(Finding { evidence: vec![Record::Change(change.event.clone())], ..Finding::new(CHECKER, what) })
}

fn counter_value(object: &Value) -> Option<u64> {
    value(Some(object))?.parse().ok()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        checkers::object_changes::samples::{change, config_map, round},
        history::objects::Call,
    };

    fn operation(name: &str, action: Action, response: ObjectResponse) -> Record {
        let client = "client".to_owned();
        let member = "master-1".to_owned();
        let call = Call { name: name.into(), action };
        let outcome = OperationOutcome::Done(response);
        Record::Object(Operation { client, member, began_us: 0, ended_us: 5, call, outcome })
    }

    fn stored(name: &str, revision: u64, now: Option<Value>, previous: Option<Value>) -> Record {
        change("core/configmaps", name, revision, now, previous)
    }

    #[test]
    fn a_read_is_stale_only_if_it_began_after_a_newer_answer() {
        let timed = |began_us, action, response| {
            let Record::Object(untimed) = operation("counter-0", action, response) else { unreachable!() };
            Operation { began_us, ended_us: began_us + 5, ..untimed }
        };
        let written = timed(10, Action::CountTo(2), ObjectResponse::Stored(6));
        let seen = timed(10, Action::GetCounter, ObjectResponse::Stored(6));
        for (began_us, response, expected) in [
            (15, ObjectResponse::Stored(5), 0),
            (16, ObjectResponse::Stored(5), 1),
            (16, ObjectResponse::Gone, 1),
            (16, ObjectResponse::Stored(6), 0),
        ] {
            let read = timed(began_us, Action::ListCounter, response);
            for earlier in [&written, &seen] {
                assert_eq!(stale_reads(&[&read, earlier]).len(), expected, "{read:?} after {earlier:?}");
            }
        }
    }

    #[test]
    fn each_broken_promise_is_found() {
        let good = vec![
            round(),
            stored("counter-0", 5, Some(config_map("1")), None),
            stored("counter-0", 6, Some(config_map("2")), Some(config_map("1"))),
            stored("claimed-0", 7, Some(config_map("a")), None),
            operation("counter-0", Action::CountTo(1), ObjectResponse::Stored(5)),
            operation("counter-0", Action::CountTo(2), ObjectResponse::Stored(6)),
            operation("claimed-0", Action::Claim("a".into()), ObjectResponse::Stored(7)),
        ];
        assert_eq!(findings(&good), []);
        for (damage, expected) in [
            (operation("counter-0", Action::CountTo(2), ObjectResponse::Stored(5)), "was acknowledged"),
            (operation("claimed-0", Action::Claim("b".into()), ObjectResponse::Stored(7)), "was acknowledged"),
            (operation("claimed-0", Action::Claim("a".into()), ObjectResponse::Stored(8)), "contains None"),
            (stored("counter-0", 8, Some(config_map("2")), Some(config_map("2"))), "an increment was lost"),
            (operation("held-1", Action::Read, ObjectResponse::Gone), "held-1 was deleted before its finalizer was removed"),
        ] {
            let found = findings(&[good.clone(), vec![damage]].concat());
            assert!(found.len() == 1 && found[0].what.contains(expected), "{expected}: {found:?}");
        }
    }
}
