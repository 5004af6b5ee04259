//! Checks the recorded histories. Pure functions: records in, findings out.

pub mod availability;
mod finding;
mod leases;
pub mod linearizability;
mod locks;
mod object_changes;
mod object_watches;
mod objects;
pub mod pairs;
mod pods;
mod registers;
mod sets;
mod state;
mod volumes;
pub mod watches;
mod zones;

pub use finding::Finding;

use crate::history::Record;

/// Checks one kind of promise in one round.
type Checker = fn(&[Record]) -> Vec<Finding>;

/// Runs all checkers on the records of one round.
pub fn findings(records: &[Record]) -> Vec<Finding> {
    let by_responses: [Checker; 6] =
        [registers::findings, sets::findings, locks::findings, leases::findings, state::findings, availability::findings];
    // These need all changes of the store. They are recorded at the end of a round, before the members are compared.
    let by_changes: [Checker; 6] =
        [watches::findings, objects::findings, object_watches::findings, pods::findings, zones::findings, volumes::findings];
    let is_complete = records.iter().any(|record| matches!(record, Record::State { .. }));
    let mut found = Vec::new();
    for check in by_responses {
        found.extend(check(records));
    }
    if is_complete {
        for check in by_changes {
            found.extend(check(records));
        }
    }
    found
}
