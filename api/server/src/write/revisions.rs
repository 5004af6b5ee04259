//! Gives each object of one kind a revision of its own when a write changes several, such as two quotas or two IPAddresses.
//!
//! A client resumes a watch after the revision of its last event. If its connection broke between two events of one revision, it
//! would never get the second.

use std::collections::HashSet;

use trireme_storage::model::{KeyRange, Operation};

use crate::objects::{cache::Caches, keys};

/// Inserts a step to the next revision before each operation on a kind that the transaction has changed already.
pub fn one_revision_per_object(caches: &Caches, operations: Vec<Operation>) -> Vec<Operation> {
    if operations.len() < 2 {
        return operations;
    }
    let catalogue = caches.catalogue();
    let mut changed_kinds = HashSet::new();
    let mut separated = Vec::new();
    for operation in operations {
        if let Operation::Put { key, .. } | Operation::Delete { range: KeyRange::One(key), .. } = &operation
            && let Some((segment, _)) = keys::split(key)
            && catalogue.has_segment(segment)
            && !changed_kinds.insert(segment.to_owned())
        {
            separated.push(Operation::NextRevision);
        }
        separated.push(operation);
    }
    separated
}
