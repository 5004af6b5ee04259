//! Checks that a lock has one holder at a time, and that a client that was told it holds the lock really does.

use std::collections::BTreeMap;

use super::finding::Finding;
use crate::history::{
    OperationOutcome, Record,
    locks::{Call, LockResponse, Operation},
};

const CHECKER: &str = "locks";

/// A client that was told that it holds the lock.
struct Holder<'a> {
    acquired: &'a Operation,
    key: &'a str,
    revision: i64,
    /// Its last write, which it could only make while it had its key.
    last_write: Option<(&'a Operation, i64)>,
}

pub fn findings(records: &[Record]) -> Vec<Finding> {
    let mut locks: BTreeMap<&str, Vec<Holder<'_>>> = BTreeMap::new();
    let mut findings = Vec::new();
    for record in records {
        let Record::Lock(operation) = record else { continue };
        match (&operation.call, &operation.outcome) {
            (Call::Acquire { lock, .. }, OperationOutcome::Done(LockResponse::Acquired { key, revision, had_key })) => {
                if *had_key == Some(false) {
                    let what = format!("{} got {lock} at revision {revision}, but its key {key} was gone", operation.client);
                    findings.push(Finding::at(CHECKER, what, operation.ended_us, vec![record.clone()]));
                }
                locks.entry(lock).or_default().push(Holder { acquired: operation, key, revision: *revision, last_write: None });
            }
            (Call::Write { lock, key }, OperationOutcome::Done(LockResponse::Written { revision })) => {
                let holder =
                    locks.get_mut(lock.as_str()).and_then(|holders| holders.iter_mut().rfind(|holder| holder.key == key));
                if let Some(holder) = holder {
                    holder.last_write = Some((operation, *revision));
                }
            }
            _ => {}
        }
    }
    findings.extend(locks.into_iter().flat_map(|(lock, holders)| overlaps(lock, holders)));
    findings
}

/// Finds holders that could still write after the next client got the lock.
fn overlaps(lock: &str, mut holders: Vec<Holder<'_>>) -> Vec<Finding> {
    holders.sort_by_key(|holder| holder.revision);
    let pairs = holders.windows(2).filter_map(|pair| {
        let [earlier, later] = pair else { return None };
        let (write, written) = earlier.last_write.filter(|(_, written)| *written > later.revision)?;
        let what = format!(
            "{lock} had two holders: {} wrote at revision {written}, and {} held it since revision {}",
            earlier.acquired.client, later.acquired.client, later.revision
        );
        let evidence = [earlier.acquired, later.acquired, write].map(|operation| Record::Lock(operation.clone()));
        Some(Finding::at(CHECKER, what, write.ended_us, evidence.into()))
    });
    pairs.collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn operation(client: &str, call: Call, response: LockResponse) -> Record {
        let client = client.to_owned();
        let member = "master-1".to_owned();
        Record::Lock(Operation { client, member, began_us: 0, ended_us: 5, call, outcome: OperationOutcome::Done(response) })
    }

    fn acquire(client: &str, revision: i64, had_key: bool) -> Record {
        let response = LockResponse::Acquired { key: format!("l/{client}"), revision, had_key: Some(had_key) };
        operation(client, Call::Acquire { lock: "l".into(), lease: 1 }, response)
    }

    fn write(client: &str, revision: i64) -> Record {
        operation(client, Call::Write { lock: "l".into(), key: format!("l/{client}") }, LockResponse::Written { revision })
    }

    #[test]
    fn two_holders_at_once_are_found() {
        let taking_turns = [acquire("a", 5, true), write("a", 7), acquire("b", 9, true), write("b", 10)];
        assert_eq!(findings(&taking_turns), []);
        let at_once = [acquire("a", 5, true), acquire("b", 9, true), write("a", 10), write("b", 11)];
        let found = findings(&at_once);
        assert_eq!(found.len(), 1);
        assert_eq!(found[0].what, "l had two holders: a wrote at revision 10, and b held it since revision 9");
    }

    #[test]
    fn a_lock_without_its_key_is_found() {
        assert!(findings(&[acquire("a", 5, false)])[0].what.ends_with("its key l/a was gone"));
    }
}
