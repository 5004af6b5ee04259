//! Operations on locks.

use serde::{Deserialize, Serialize};

use super::operation;

pub type Operation = operation::Operation<Call, LockResponse>;

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Call {
    Acquire {
        lock: String,
        lease: i64,
    },
    /// A write by the client that holds the lock with `key`.
    Write {
        lock: String,
        key: String,
    },
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum LockResponse {
    /// The client was told that it holds the lock.
    Acquired {
        key: String,
        /// The revision of that answer.
        revision: i64,
        /// Whether the key existed at that revision; `None` if that could not be read.
        had_key: Option<bool>,
    },
    Written {
        revision: i64,
    },
    /// The holder's key no longer exists.
    Lost,
}
