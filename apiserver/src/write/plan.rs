//! A planned write, as data.

use std::sync::Arc;

use bytes::Bytes;
use serde_json::Value;
use trireme_kinds::{registry::Resource, status::Status};
use trireme_storage::model::{Compare, Operation, Revision};

use crate::{keys, metadata};

/// The object that a write is about.
#[derive(Clone)]
pub struct Target {
    pub resource: Arc<Resource>,
    pub namespace: Option<String>,
    pub name: String,
}

impl Target {
    pub fn key(&self) -> String {
        keys::object_key(&self.resource, self.namespace.as_deref(), &self.name)
    }

    pub fn forbidden(&self, why: &str) -> Status {
        Status::forbidden(&self.resource, &self.name, why)
    }

    /// Checks the UID in the body of a request, if it has one.
    pub fn check_uid(&self, body: &Value, current: &Current) -> Result<(), Status> {
        let (given, actual) = (metadata::text(body, "uid"), metadata::text(&current.value, "uid"));
        if !given.is_empty() && given != actual {
            let why = format!("Precondition failed: UID in precondition: {given}, UID in object meta: {actual}");
            return Err(Status::conflict(&self.resource, &self.name, &why));
        }
        Ok(())
    }

    pub fn not_found(&self) -> Status {
        Status::not_found(&self.resource, &self.name)
    }
}

/// An object as it is stored now.
#[derive(Clone, Debug)]
pub struct Current {
    /// The decoded object with its resourceVersion, in the version of the target.
    pub value: Value,
    pub revision: Revision,
    /// The object's bytes in the store.
    pub(super) stored: Bytes,
}

/// The write to the object itself.
#[derive(Clone, Debug, PartialEq)]
pub enum Change {
    Put(Value),
    /// Removes the object. The value is the object that the client gets back.
    Remove(Value),
}

/// What the transaction contains in addition to the write of the object: comparisons and writes of other keys.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct TransactionExtras {
    pub compares: Vec<Compare>,
    pub operations: Vec<Operation>,
}

impl TransactionExtras {
    pub fn extend(&mut self, other: Self) {
        self.compares.extend(other.compares);
        self.operations.extend(other.operations);
    }
}

/// Everything that the transaction contains.
#[derive(Clone, Debug, PartialEq)]
pub struct Plan {
    pub change: Change,
    pub extras: TransactionExtras,
    /// For the client.
    pub warnings: Vec<String>,
}

impl Plan {
    pub fn put(value: Value) -> Self {
        Self { change: Change::Put(value), extras: TransactionExtras::default(), warnings: Vec::new() }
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
