//! The commands in Raft entries, and the state machine's replies.
//!
//! [`crate::codec`] encodes both: add variants only at the end.

use serde::{Deserialize, Serialize};

use crate::{
    model::{Lease, LeaseId, Revision, Term, Transaction, TransactionResult},
    store::StoreError,
};

/// The version of the commands that this binary knows. Raise it when you add a command or a field.
pub const COMMAND_VERSION: u32 = 1;

/// A change for the state machine to apply. The proposer decides everything that depends on a clock or on random numbers.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Command {
    Transact(Transaction),
    /// Delete the history below this revision.
    Compact(Revision),
    /// Grant a lease that ends `ttl_seconds` after `now_ms` unless it is kept alive.
    LeaseGrant {
        /// The proposer chooses it. Not 0.
        id: LeaseId,
        ttl_seconds: u64,
        /// The proposer's clock, Unix milliseconds.
        now_ms: u64,
    },
    /// End a lease and delete its keys.
    LeaseRevoke {
        id: LeaseId,
    },
    /// Restart the time of a lease.
    LeaseKeepAlive {
        id: LeaseId,
        now_ms: u64,
    },
    /// End the leases among `ids` whose deadline is still `deadline_ms`, and delete their keys. A lease that was kept alive since
    /// the proposal, or granted again under the same id, has another deadline.
    LeaseExpire {
        ids: Vec<LeaseId>,
        deadline_ms: u64,
    },
}

impl Command {
    /// The [`COMMAND_VERSION`] that a binary needs to apply this command. A member that finds an unknown command in the log must
    /// stop, so a leader proposes a command only when every member knows it.
    pub fn since(&self) -> u32 {
        match self {
            Self::Transact(transaction) if transaction.has_several_revisions() => 1,
            Self::Transact(_)
            | Self::Compact(_)
            | Self::LeaseGrant { .. }
            | Self::LeaseRevoke { .. }
            | Self::LeaseKeepAlive { .. }
            | Self::LeaseExpire { .. } => 0,
        }
    }
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum CommandReply {
    Transaction(TransactionResult),
    Compacted,
    LeaseGranted(Lease),
    LeaseRevoked {
        /// The store's revision after the lease's keys were deleted.
        revision: Revision,
    },
    LeaseKeptAlive(Lease),
    LeasesExpired {
        /// The leases that ended.
        ids: Vec<LeaseId>,
        revision: Revision,
    },
}

/// The response to one command. After an error, the command changed nothing.
pub type CommandResult = Result<CommandReply, StoreError>;

/// The commands of one log entry.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ApplyEntry {
    /// The term of the log entry. A [`Transaction::fence`] must match it.
    pub term: Term,
    pub commands: Vec<Command>,
}

/// Committed entries that are applied in one engine batch.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ApplyBatch {
    pub entries: Vec<ApplyEntry>,
    /// Consensus's record of the last applied entry and of the membership. Stored with the data; its content is unknown here.
    pub applied: bytes::Bytes,
}
