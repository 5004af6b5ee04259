//! Operations on registers.

use serde::{Deserialize, Serialize};

use super::operation;

pub type Operation = operation::Operation<Call, RegisterResponse>;

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Call {
    pub key: String,
    pub action: Action,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Action {
    Read,
    Write(u64),
    /// Writes `new` if the value is `expected`.
    CompareAndSet {
        expected: u64,
        new: u64,
    },
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum RegisterResponse {
    /// The value that a read, or a failed compare-and-set, has found. `None`: the register was never written.
    Holds(Option<u64>),
    Written,
}
