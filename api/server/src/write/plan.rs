//! A planned write, as data.

use serde_json::Value;

use crate::objects::target::TransactionExtras;

/// The write to the object itself.
#[derive(Clone, Debug, PartialEq)]
pub enum PlannedChange {
    Put(Value),
    /// Removes the object. The value is the object that the client gets back.
    Remove(Value),
}

/// Everything that the transaction contains.
#[derive(Clone, Debug, PartialEq)]
pub struct Plan {
    pub change: PlannedChange,
    pub extras: TransactionExtras,
    /// For the client.
    pub warnings: Vec<String>,
}

impl Plan {
    pub fn put(value: Value) -> Self {
        Self { change: PlannedChange::Put(value), extras: TransactionExtras::default(), warnings: Vec::new() }
    }
}

/// Whether a request writes an object or deletes it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum WriteKind {
    Write,
    /// Server-side apply, which must not lose the owners of fields.
    Apply,
    /// Deletes the object at once, or begins its deletion.
    Delete,
}
