//! Checks that each register is linearizable.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use super::{
    finding::Finding,
    linearizability::{CheckResult, Interval, Model, check},
};
use crate::history::{
    OperationOutcome, Record,
    registers::{Action, Operation, RegisterResponse},
};

/// The time limit for one register. If its check takes longer, it is reported.
const CHECK_TIMEOUT: Duration = Duration::from_secs(20);

struct Register;

/// A call and its response, if there was one.
type Call = (Action, Option<RegisterResponse>);

impl Model for Register {
    type State = Option<u64>;
    type Call = Call;

    fn step(state: &Option<u64>, (action, response): &Call) -> Option<Option<u64>> {
        match (action, response) {
            (Action::Read, Some(RegisterResponse::Holds(value))) => (value == state).then_some(*state),
            (Action::Write(value), Some(RegisterResponse::Written) | None) => Some(Some(*value)),
            (Action::CompareAndSet { expected, new }, Some(RegisterResponse::Written)) => {
                (*state == Some(*expected)).then_some(Some(*new))
            }
            (Action::CompareAndSet { expected, .. }, Some(RegisterResponse::Holds(value))) => {
                (value == state && *value != Some(*expected)).then_some(*state)
            }
            (Action::CompareAndSet { expected, new }, None) => Some(if *state == Some(*expected) { Some(*new) } else { *state }),
            // Reads without a response are left out before, and no other combinations exist.
            _ => None,
        }
    }
}

pub fn findings(records: &[Record]) -> Vec<Finding> {
    let mut registers: BTreeMap<&str, Vec<&Operation>> = BTreeMap::new();
    for record in records {
        if let Record::Register(operation) = record {
            registers.entry(&operation.call.key).or_default().push(operation);
        }
    }
    registers.into_iter().filter_map(|(key, operations)| check_register(key, &operations)).collect()
}

fn check_register(key: &str, operations: &[&Operation]) -> Option<Finding> {
    let seen: BTreeSet<u64> = operations.iter().filter_map(|operation| seen_by(operation)).collect();
    let relevant: Vec<&Operation> = operations.iter().copied().filter(|operation| is_relevant(operation, &seen)).collect();
    let intervals: Vec<Interval<Call>> = relevant
        .iter()
        .map(|operation| {
            let response = match operation.outcome {
                OperationOutcome::Done(response) => Some(response),
                OperationOutcome::Refused(_) | OperationOutcome::Unknown(_) => None,
            };
            Interval {
                began: operation.began_us,
                ended: response.is_some().then_some(operation.ended_us),
                call: (operation.call.action, response),
            }
        })
        .collect();
    let (what, stuck_at) = match check::<Register>(&intervals, CHECK_TIMEOUT) {
        CheckResult::Linearizable => return None,
        CheckResult::NotLinearizable { stuck_at } => {
            let Operation { client, member, call, outcome, .. } = relevant[stuck_at];
            let what = format!(
                "{key} is not linearizable: no order explains that {client} at {member} asked for {call:?} and got {outcome:?}"
            );
            (what, stuck_at)
        }
        CheckResult::TimedOut => (format!("the check whether {key} is linearizable took longer than {CHECK_TIMEOUT:?}"), 0),
    };
    let evidence = operations.iter().map(|operation| Record::Register((*operation).clone())).collect();
    Some(Finding { checker: "linearizability", what, at_us: Some(relevant[stuck_at].began_us), evidence })
}

/// The value that the operation has found in the register.
fn seen_by(operation: &Operation) -> Option<u64> {
    match (&operation.outcome, operation.call.action) {
        (OperationOutcome::Done(RegisterResponse::Holds(value)), _) => *value,
        (OperationOutcome::Done(RegisterResponse::Written), Action::CompareAndSet { expected, .. }) => Some(expected),
        _ => None,
    }
}

/// Whether the operation can explain any response. A write with an unknown result cannot if nobody read its value, because no
/// value is written twice.
fn is_relevant(operation: &Operation, seen: &BTreeSet<u64>) -> bool {
    match &operation.outcome {
        OperationOutcome::Done(_) => true,
        OperationOutcome::Refused(_) => false,
        OperationOutcome::Unknown(_) => match operation.call.action {
            Action::Read => false,
            Action::Write(value) | Action::CompareAndSet { new: value, .. } => seen.contains(&value),
        },
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::history::registers::Call;

    fn operation(began_us: u64, action: Action, outcome: OperationOutcome<RegisterResponse>) -> Record {
        let call = Call { key: "r/1".into(), action };
        let client = format!("client-{began_us}");
        let member = "master-1".to_owned();
        Record::Register(Operation { client, member, began_us, ended_us: began_us + 5, call, outcome })
    }

    fn holds(value: u64) -> OperationOutcome<RegisterResponse> {
        OperationOutcome::Done(RegisterResponse::Holds(Some(value)))
    }

    #[test]
    fn compare_and_set_is_checked_by_its_response() {
        let written = OperationOutcome::Done(RegisterResponse::Written);
        let set = |expected, new| Action::CompareAndSet { expected, new };
        let mut records = vec![
            operation(0, Action::Read, OperationOutcome::Done(RegisterResponse::Holds(None))),
            operation(10, Action::Write(1), written.clone()),
            operation(20, set(1, 2), written.clone()),
            operation(30, set(1, 3), holds(2)),
            operation(40, set(2, 4), OperationOutcome::Unknown("no response in time".into())),
            operation(50, Action::Write(5), OperationOutcome::Refused("no leader".into())),
            operation(60, Action::Read, holds(4)),
        ];
        assert_eq!(findings(&records), []);
        records.push(operation(70, set(2, 6), written));
        let found = findings(&records);
        assert_eq!((found.len(), found[0].evidence.len(), found[0].at_us), (1, 8, Some(70)), "{found:?}");
        assert!(found[0].what.starts_with("r/1 is not linearizable: no order explains that client-70 at master-1"), "{found:?}");
    }

    #[test]
    fn a_refused_write_must_not_be_read() {
        let records = [
            operation(0, Action::Write(1), OperationOutcome::Refused("no leader".into())),
            operation(10, Action::Read, holds(1)),
        ];
        assert_eq!(findings(&records).len(), 1);
    }
}
