//! An operation of a client: what all workloads record in the same way.

use serde::{Deserialize, Serialize};

/// A request of a client and its result.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Operation<C, A> {
    /// Each client sends one request at a time.
    pub client: String,
    /// The member that received the request.
    pub member: String,
    /// Microseconds since the start of the run.
    pub began_us: u64,
    pub ended_us: u64,
    pub call: C,
    pub outcome: OperationOutcome<A>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum OperationOutcome<A> {
    /// It was applied, with this response.
    Done(A),
    /// It was not applied, and never will be.
    Refused(String),
    /// It may have been applied, or may be applied later.
    Unknown(String),
}

/// What statistics need from an operation.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Timing {
    pub began_us: u64,
    pub ended_us: u64,
    pub is_write: bool,
    pub is_done: bool,
}

impl<C, A> Operation<C, A> {
    pub fn is_done(&self) -> bool {
        matches!(self.outcome, OperationOutcome::Done(_))
    }

    pub fn timing(&self, is_write: bool) -> Timing {
        Timing { began_us: self.began_us, ended_us: self.ended_us, is_write, is_done: self.is_done() }
    }
}
