//! The object that a write is about: its name, what is stored now, and what else changes with it.

use std::sync::Arc;

use bytes::Bytes;
use serde_json::Value;
use trireme_kinds::{registry::Resource, status::Status};
use trireme_storage::model::{Compare, Operation, Revision};

use super::cache::CachedObject;
use super::{keys, metadata};

/// The object that a write is about.
#[derive(Clone)]
pub struct WriteTarget {
    pub resource: Arc<Resource>,
    pub namespace: Option<String>,
    pub name: String,
}

impl WriteTarget {
    pub fn of_cached(resource: &Arc<Resource>, object: &CachedObject) -> Self {
        Self { resource: resource.clone(), namespace: object.namespace().map(str::to_owned), name: object.name().to_owned() }
    }

    pub fn key(&self) -> String {
        keys::object_key(&self.resource, self.namespace.as_deref(), &self.name)
    }

    pub fn forbidden(&self, why: &str) -> Status {
        Status::forbidden(&self.resource, &self.name, why)
    }

    /// Checks the UID in the body of a request, if it has one.
    pub fn check_uid(&self, body: &Value, current: &Current) -> Result<(), Status> {
        let given = metadata::text(body, "uid");
        let actual = metadata::text(&current.value, "uid");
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
    pub stored: Bytes,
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
