//! Checks that the reference agrees with the responses to the writers. An acknowledged transaction happened, at the revision in
//! its response and in the order of real time. A refused one did not happen. One with an unknown result happened completely and
//! once, or not at all. All other changes must be ends of leases.

use std::collections::{BTreeMap, BTreeSet};

use super::{
    history::{Change, Event, EventKind, History, Revision, Transaction, TransactionOutcome},
    timeline::{BadReference, Timeline},
};

/// Replays the reference of a history, and compares it with the responses to the writers.
///
/// # Errors
/// When the reference is inconsistent, or contradicts a response.
pub fn verified_timeline(history: &History) -> Result<Timeline, BadReference> {
    let timeline = Timeline::replay(&history.reference)?;
    check(&history.operations, &timeline)?;
    Ok(timeline)
}

/// Compares the writers' responses with the timeline.
///
/// # Errors
/// The first contradiction.
fn check(operations: &[Transaction], timeline: &Timeline) -> Result<(), BadReference> {
    let mut explained = BTreeSet::new();
    for transaction in operations {
        match transaction.outcome {
            TransactionOutcome::Done(revision) => {
                let events = timeline.at(revision);
                if events.is_empty() || !is_effect(transaction, events) {
                    let reason = format!(
                        "{}: {:?} was acknowledged, but the changes are {events:?}",
                        transaction.client, transaction.changes
                    );
                    return Err(BadReference { revision, reason });
                }
                if !explained.insert(revision) {
                    return Err(BadReference {
                        revision,
                        reason: format!("acknowledged to two writers, one of them {}", transaction.client),
                    });
                }
            }
            TransactionOutcome::Refused | TransactionOutcome::Unchanged => {
                if let Some(event) = effects(transaction, timeline).first() {
                    let reason =
                        format!("{}: the response said that nothing has changed, but {:?} has", transaction.client, event.key);
                    return Err(BadReference { revision: event.revision(), reason });
                }
            }
            TransactionOutcome::Unknown => {
                for event in effects(transaction, timeline) {
                    let revision = event.revision();
                    if !is_effect(transaction, timeline.at(revision)) {
                        let reason = format!("{:?} of {} happened in part", transaction.changes, transaction.client);
                        return Err(BadReference { revision, reason });
                    }
                    explained.insert(revision);
                }
            }
        }
    }
    check_explained(operations, timeline, &explained)?;
    check_real_time_order(operations)
}

fn has_puts(transaction: &Transaction) -> bool {
    transaction.changes.iter().any(|change| matches!(change, Change::Put { .. }))
}

/// Whether the events are exactly the effect of the operation: every put, and every delete of an existing key.
fn is_effect(transaction: &Transaction, events: &[Event]) -> bool {
    let asked_for = |event: &Event| transaction.changes.iter().any(|change| made_by(change, event));
    let happened = |change: &Change| matches!(change, Change::Delete(_)) || events.iter().any(|event| made_by(change, event));
    events.iter().all(asked_for) && transaction.changes.iter().all(happened)
}

fn made_by(change: &Change, event: &Event) -> bool {
    match change {
        Change::Put { key, value, lease } => {
            event.kind == EventKind::Put && event.key == *key && event.now.value == *value && event.now.lease == *lease
        }
        Change::Delete(keys) => event.kind == EventKind::Delete && keys.contain(&event.key),
    }
}

/// The events that only this operation can have caused, because no value is put twice.
fn effects<'a>(transaction: &Transaction, timeline: &'a Timeline) -> Vec<&'a Event> {
    let puts: Vec<&Change> = transaction.changes.iter().filter(|change| matches!(change, Change::Put { .. })).collect();
    let events = timeline.commits().flat_map(|(_, events)| events);
    events.filter(|event| puts.iter().any(|change| made_by(change, event))).collect()
}

/// Finds changes that no writer is known to have caused. They may be deletes with an unknown result, or ends of leases.
fn check_explained(operations: &[Transaction], timeline: &Timeline, explained: &BTreeSet<Revision>) -> Result<(), BadReference> {
    let in_doubt: Vec<&Transaction> = operations
        .iter()
        .filter(|transaction| transaction.outcome == TransactionOutcome::Unknown && !has_puts(transaction))
        .collect();
    for (revision, events) in timeline.commits().filter(|(revision, _)| !explained.contains(revision)) {
        let leases: BTreeSet<i64> =
            events.iter().map(|event| event.previous.as_ref().map_or(0, |previous| previous.lease)).collect();
        let of_leases = events.iter().all(|event| event.kind == EventKind::Delete) && !leases.contains(&0);
        if !of_leases && !in_doubt.iter().any(|transaction| is_effect(transaction, events)) {
            return Err(BadReference { revision, reason: format!("no writer requested {events:?}") });
        }
    }
    Ok(())
}

/// If one transaction was acknowledged before another one was sent, it must have the lower revision.
fn check_real_time_order(operations: &[Transaction]) -> Result<(), BadReference> {
    let done = operations.iter().filter_map(|transaction| match transaction.outcome {
        TransactionOutcome::Done(revision) => Some((transaction, revision)),
        _ => None,
    });
    let by_revision: BTreeMap<Revision, &Transaction> = done.map(|(transaction, revision)| (revision, transaction)).collect();
    let mut latest_beginning: Option<&Transaction> = None;
    for (&revision, &transaction) in &by_revision {
        if let Some(earlier) = latest_beginning.filter(|earlier| transaction.ended < earlier.began) {
            let reason = format!(
                "acknowledged to {} before {} sent the transaction of an earlier revision",
                transaction.client, earlier.client
            );
            return Err(BadReference { revision, reason });
        }
        if latest_beginning.is_none_or(|latest| transaction.began > latest.began) {
            latest_beginning = Some(transaction);
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::watch::sample;

    /// The error after a change of the correct history.
    fn reason(change: impl FnOnce(&mut History)) -> String {
        let mut history = sample::good();
        change(&mut history);
        verified_timeline(&history).map(|_| String::new()).unwrap_or_else(|error| error.to_string())
    }

    #[test]
    fn the_reference_must_agree_with_the_writers_answers() {
        assert_eq!(reason(|_| ()), "");
        assert!(
            reason(|history| history.operations[0].outcome = TransactionOutcome::Refused)
                .contains("the response said that nothing has changed")
        );
        assert!(reason(|history| history.operations[0].outcome = TransactionOutcome::Done(3)).contains("was acknowledged"));
        assert!(reason(|history| drop(history.operations.remove(0))).contains("no writer requested"));
        assert_eq!(reason(|history| history.operations[0].outcome = TransactionOutcome::Unknown), "");
        let transaction = |history: &History| {
            let two = |transaction: &Transaction| transaction.changes.len() > 1;
            history.operations.iter().position(two).expect("it has a transaction")
        };
        let half = reason(|history| {
            let number = transaction(history);
            history.operations[number].outcome = TransactionOutcome::Unknown;
            history.operations[number].changes.push(Change::Put { key: "w/z".into(), value: "never".into(), lease: 0 });
        });
        assert!(half.contains("happened in part"), "{half}");
        let twice = reason(|history| history.operations.push(history.operations[0].clone()));
        assert!(twice.contains("acknowledged to two writers"), "{twice}");
        let late = reason(|history| (history.operations[0].began, history.operations[0].ended) = (1000, 1001));
        assert!(late.contains("before"), "{late}");
    }
}
