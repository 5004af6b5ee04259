//! Checks transactions before they run, independently of the state.

use std::collections::BTreeSet;

use bytes::Bytes;

use crate::{
    model::{KeyRange, LeaseId, Operation, PutLease, PutValue, Term, Transaction},
    planted_bug,
    store::StoreError,
};

const MAX_NESTING: usize = 16;

fn invalid(message: &str) -> StoreError {
    StoreError::InvalidTransaction(message.to_owned())
}

/// The keys that operations put and the ranges that they delete.
#[derive(Default)]
struct Touched {
    puts: BTreeSet<Bytes>,
    deletes: Vec<KeyRange>,
}

impl Touched {
    /// Adds the keys of the other branch. The branches cannot conflict, because only one of them runs.
    fn join_alternative(&mut self, other: Self) {
        self.puts.extend(other.puts);
        self.deletes.extend(other.deletes);
    }

    /// Adds the keys of another operation of the same branch. No key can be put twice, or put and deleted.
    fn join_sibling(&mut self, other: Self) -> Result<(), StoreError> {
        let conflict =
            other.puts.iter().any(|key| self.puts.contains(key) || self.deletes.iter().any(|range| range.contains(key)))
                || other.deletes.iter().any(|range| covers_any(range, &self.puts));
        if conflict {
            return Err(StoreError::DuplicateKey);
        }
        self.join_alternative(other);
        Ok(())
    }
}

fn covers_any(range: &KeyRange, puts: &BTreeSet<Bytes>) -> bool {
    match range {
        KeyRange::One(key) => puts.contains(key),
        KeyRange::Span { start, .. } => puts.range(start.clone()..).next().is_some_and(|key| range.contains(key)),
    }
}

fn touched(operations: &[Operation], depth: usize) -> Result<Touched, StoreError> {
    let mut all = Touched::default();
    for operation in operations {
        all.join_sibling(match operation {
            Operation::Put { key, .. } if key.is_empty() => return Err(invalid("key is not provided")),
            Operation::Put { key, .. } => Touched { puts: BTreeSet::from([key.clone()]), deletes: Vec::new() },
            Operation::Delete { range, .. } => Touched { puts: BTreeSet::new(), deletes: vec![range.clone()] },
            Operation::Range(_) | Operation::NextRevision => Touched::default(),
            Operation::Transaction(transaction) => branches(transaction, depth + 1)?,
        })?;
    }
    Ok(all)
}

fn can_be_refused(operation: &Operation) -> bool {
    match operation {
        Operation::Put { value, lease, .. } => *value == PutValue::Keep || *lease != PutLease::Set(LeaseId(0)),
        Operation::Delete { .. } | Operation::NextRevision => false,
        Operation::Range(_) | Operation::Transaction(_) => true,
    }
}

fn branches(transaction: &Transaction, depth: usize) -> Result<Touched, StoreError> {
    if depth > MAX_NESTING {
        return Err(invalid("transactions are nested too deep"));
    }
    let mut later = transaction.success.iter().skip_while(|operation| **operation != Operation::NextRevision);
    if transaction.failure.contains(&Operation::NextRevision) || later.any(|operation| depth > 0 || can_be_refused(operation)) {
        return Err(invalid("only the last puts and deletes of a transaction can have revisions of their own"));
    }
    let mut both = touched(&transaction.success, depth)?;
    both.join_alternative(touched(&transaction.failure, depth)?);
    Ok(both)
}

/// Rejects a malformed transaction. As in etcd, no combination of branches can put a key twice, or put and delete it. So each key
/// changes at most once per revision.
pub fn validate(transaction: &Transaction) -> Result<(), StoreError> {
    branches(transaction, 0).map(|_| ())
}

/// Rejects a transaction if it, or a nested one, is fenced with another term than the current one.
pub(crate) fn check_fence(transaction: &Transaction, current: Term) -> Result<(), StoreError> {
    if let Some(stamped) = transaction.fence
        && stamped != current
        && !planted_bug!("fence/ignored")
        && !planted_bug!("binding/twice")
    {
        return Err(StoreError::Fenced { stamped, current });
    }
    for operation in transaction.success.iter().chain(&transaction.failure) {
        if let Operation::Transaction(nested) = operation {
            check_fence(nested, current)?;
        }
    }
    Ok(())
}
