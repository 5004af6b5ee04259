//! The records of a history, one for each line of its file.

use serde::{Deserialize, Serialize};

use super::{leases, locks, object_watches, objects, operation::Timing, registers, sets};
use crate::{
    fault::Fault,
    watch::history::{Event, Transaction, TransactionOutcome, Watcher},
};

/// One line of a history.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "type", rename_all = "kebab-case")]
pub enum Record {
    /// The first line.
    Run(Run),
    /// Starts a round, whose records are checked together. The keys of each round are different.
    Round {
        number: u64,
        began_us: u64,
        /// The prefix of this round's keys.
        prefix: String,
    },
    Register(registers::Operation),
    Set(sets::Operation),
    Lock(locks::Operation),
    Lease(leases::Operation),
    Object(objects::Operation),
    /// A transaction on the keys that are watched over the etcd API.
    Write(Transaction),
    /// A watcher of these keys, with everything that it received.
    Watcher(Watcher),
    /// A watcher of ConfigMaps over the Kubernetes API.
    ObjectWatcher(object_watches::Watcher),
    /// A change of the store, as one member reported it after the round. All changes are recorded, in order.
    Change(Event),
    Fault(FaultPeriod),
    /// The state of a member at the end of a round.
    State {
        member: String,
        revision: i64,
        hash: u32,
    },
}

/// The parameters of a run.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Run {
    /// The version of the history's format.
    pub format: u32,
    pub seed: u64,
    /// The command that repeats the run.
    pub command: String,
    /// The tested software and its version.
    pub software: String,
}

/// The version of the history's format that this program writes.
pub const FORMAT: u32 = 1;

/// One fault, from its injection until it was undone.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct FaultPeriod {
    pub fault: Fault,
    /// The affected members or nodes.
    pub victims: Vec<String>,
    pub began_us: u64,
    pub ended_us: u64,
    /// The error, if the fault could not be injected or undone as planned.
    pub failure: Option<String>,
}

impl Record {
    pub fn as_fault(&self) -> Option<&FaultPeriod> {
        match self {
            Self::Fault(fault) => Some(fault),
            _ => None,
        }
    }

    /// The timing of a client's operation; `None` for other records, and for operations that wait for other clients.
    pub fn timing(&self) -> Option<Timing> {
        match self {
            Self::Register(operation) => Some(operation.timing(operation.call.action != registers::Action::Read)),
            Self::Set(operation) => Some(operation.timing(matches!(operation.call, sets::Call::Add { .. }))),
            Self::Object(operation) => Some(operation.timing(!operation.call.action.is_read())),
            Self::Write(transaction) => Some(Timing {
                began_us: transaction.began,
                ended_us: transaction.ended,
                is_write: true,
                is_done: matches!(transaction.outcome, TransactionOutcome::Done(_) | TransactionOutcome::Unchanged),
            }),
            _ => None,
        }
    }
}
