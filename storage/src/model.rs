//! The data types of the store: revisions, key-values, leases, transactions, events.
//!
//! The Raft log contains transactions, encoded by [`crate::codec`], so a change to these types changes the format of the log. Add
//! variants at the end of an enum, never in the middle, and raise the codec's version when a struct changes.

use std::{fmt, sync::Arc};

use bytes::Bytes;
use serde::{Deserialize, Serialize};

/// A 64-bit counter for the whole store. Each transaction that changes something gets the next revision; 0 is the empty store.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct Revision(pub u64);

impl Revision {
    /// The revision after this one.
    pub fn next(self) -> Self {
        Self(self.0 + 1)
    }
}

impl fmt::Display for Revision {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

/// A Raft term.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct Term(pub u64);

impl fmt::Display for Term {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

/// The id of a lease. 0 means "no lease", as in etcd.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct LeaseId(pub i64);

/// A time limit on keys.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Lease {
    pub id: LeaseId,
    pub ttl_seconds: u64,
    /// When the lease ends, in Unix milliseconds of the proposers' clocks.
    pub deadline_ms: u64,
}

/// The value of one key, as of the revision of the read.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct KeyValue {
    pub key: Bytes,
    pub value: Bytes,
    /// The revision at which the key was last created.
    pub create_revision: Revision,
    /// The revision at which the key was last written.
    pub mod_revision: Revision,
    /// How many times the key was written since it was created; 1 for a new key.
    pub version: u64,
    pub lease: LeaseId,
}

/// A set of keys.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum KeyRange {
    One(Bytes),
    /// Every key from `start` up to `end`, without `end`. An empty `end` means "to the end of the key space".
    Span {
        start: Bytes,
        end: Bytes,
    },
}

impl KeyRange {
    /// All keys that start with `prefix`.
    pub fn prefix(prefix: impl Into<Bytes>) -> Self {
        let start: Bytes = prefix.into();
        let mut end = start.to_vec();
        while let Some(last) = end.pop() {
            if last < u8::MAX {
                end.push(last + 1);
                break;
            }
        }
        Self::Span { start, end: end.into() }
    }

    /// Every key of the store.
    pub fn all() -> Self {
        Self::Span { start: Bytes::new(), end: Bytes::new() }
    }

    pub fn contains(&self, key: &[u8]) -> bool {
        match self {
            Self::One(one) => one.as_ref() == key,
            Self::Span { start, end } => start.as_ref() <= key && (end.is_empty() || key < end.as_ref()),
        }
    }
}

/// A condition on every key of `range`.
///
/// As in etcd, a range without keys counts as one absent key, with version, revisions and lease 0. No comparison with a value
/// holds for an absent key, not even [`CompareOrder::NotEqual`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Compare {
    pub range: KeyRange,
    pub target: CompareTarget,
    pub order: CompareOrder,
}

impl Compare {
    /// The key was last written at exactly this revision. [`Revision`] 0 means that the key does not exist.
    pub fn mod_revision(key: impl Into<Bytes>, revision: Revision) -> Self {
        Self { range: KeyRange::One(key.into()), target: CompareTarget::ModRevision(revision), order: CompareOrder::Equal }
    }
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum CompareTarget {
    Version(u64),
    CreateRevision(Revision),
    ModRevision(Revision),
    Value(Bytes),
    Lease(LeaseId),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum CompareOrder {
    Equal,
    NotEqual,
    Greater,
    Less,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Operation {
    Put {
        key: Bytes,
        value: PutValue,
        lease: PutLease,
        /// Return the value before this put.
        return_previous: bool,
    },
    Delete {
        range: KeyRange,
        /// Return the values before this delete.
        return_previous: bool,
    },
    Range(RangeRequest),
    Transaction(Box<Transaction>),
    /// The changes after it get another revision, but still happen with the others or not at all. Only in `success` of the
    /// outermost transaction, and only before puts without a lease and deletes. It has no result, and
    /// [`TransactionResult::revision`] is the revision before it.
    NextRevision,
}

impl Operation {
    /// A put without a lease that does not return the previous value.
    pub fn put(key: impl Into<Bytes>, value: impl Into<Bytes>) -> Self {
        Self::Put {
            key: key.into(),
            value: PutValue::Set(value.into()),
            lease: PutLease::Set(LeaseId(0)),
            return_previous: false,
        }
    }

    pub fn delete(key: impl Into<Bytes>) -> Self {
        Self::Delete { range: KeyRange::One(key.into()), return_previous: false }
    }

    pub fn get(key: impl Into<Bytes>) -> Self {
        Self::Range(RangeRequest::new(KeyRange::One(key.into())))
    }
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum PutValue {
    Set(Bytes),
    /// Keep the value that the key has; an error if the key does not exist (etcd's `ignore_value`).
    Keep,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum PutLease {
    Set(LeaseId),
    /// Keep the lease that the key has; an error if the key does not exist (etcd's `ignore_lease`).
    Keep,
}

/// A read of a range of keys, in key order.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RangeRequest {
    pub range: KeyRange,
    /// `None` reads the newest revision.
    pub revision: Option<Revision>,
    /// The maximum number of key-values to return; `None` is no limit.
    pub limit: Option<u64>,
    pub content: RangeContent,
}

impl RangeRequest {
    pub fn new(range: KeyRange) -> Self {
        Self { range, revision: None, limit: None, content: RangeContent::Values }
    }

    pub fn at(mut self, revision: Revision) -> Self {
        self.revision = Some(revision);
        self
    }

    pub fn limit(mut self, limit: u64) -> Self {
        self.limit = Some(limit);
        self
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum RangeContent {
    Values,
    /// Return the key-values with empty values.
    KeysOnly,
    /// Return only the count.
    CountOnly,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct RangeResult {
    pub key_values: Vec<KeyValue>,
    /// The number of keys in the range, whatever the limit.
    pub count: u64,
    /// Whether the range has more keys than the limit.
    pub more: bool,
    /// The store's revision at the time of the read, which is not always the requested revision.
    pub revision: Revision,
}

/// Runs `success` if every compare holds, else `failure`: all of it or nothing, at one revision.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Transaction {
    pub compares: Vec<Compare>,
    pub success: Vec<Operation>,
    pub failure: Vec<Operation>,
    /// Refuse the transaction unless it commits in this Raft term. Loops that run only on the leader set it.
    pub fence: Option<Term>,
}

impl Transaction {
    pub fn has_several_revisions(&self) -> bool {
        self.success.contains(&Operation::NextRevision)
    }

    /// True if the transaction changes nothing in either branch and has no fence. Then it does not need to go through the log.
    pub fn is_read_only(&self) -> bool {
        self.fence.is_none() && self.success.iter().chain(&self.failure).all(only_reads)
    }
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct TransactionResult {
    /// Whether the compares held.
    pub succeeded: bool,
    /// The store's revision after the transaction.
    pub revision: Revision,
    /// The results of the operations of the branch that ran, in order.
    pub responses: Vec<OperationResult>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum OperationResult {
    Put { previous: Option<KeyValue> },
    Delete { deleted: u64, previous: Vec<KeyValue> },
    Range(RangeResult),
    Transaction(TransactionResult),
}

/// One change of one key.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Event {
    pub kind: EventKind,
    /// For a put, the new key-value. For a delete, the key with an empty value and the revision of the delete as `mod_revision`.
    pub key_value: KeyValue,
    /// The key-value before the change. `None` if the key did not exist, or if history no longer contains it.
    pub previous: Option<KeyValue>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum EventKind {
    Put,
    Delete,
}

/// All changes of one transaction, in the order of its operations.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct EventBatch {
    pub revision: Revision,
    pub events: Arc<[Event]>,
}

fn only_reads(operation: &Operation) -> bool {
    match operation {
        Operation::Range(_) => true,
        Operation::Put { .. } | Operation::Delete { .. } | Operation::NextRevision => false,
        Operation::Transaction(nested) => nested.is_read_only(),
    }
}
