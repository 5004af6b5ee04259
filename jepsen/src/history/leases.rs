//! Operations on keys with leases.

use serde::{Deserialize, Serialize};

use super::operation;

pub type Operation = operation::Operation<Call, LeaseResponse>;

/// An operation on a lease with one key.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Call {
    pub key: String,
    pub action: Action,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Action {
    /// Grants a lease and puts the key with it.
    Put,
    KeepAlive,
    Read,
    Revoke,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum LeaseResponse {
    Done,
    /// The key exists, or the lease has been renewed.
    There,
    Gone,
}
