//! What the data of an engine say about themselves. `format` checks it.

use serde::{Deserialize, Serialize};

/// The row format that this version of Trireme writes, and the newest one that it reads.
pub const FORMAT: u32 = 1;

/// The format of the directory of a Raft log. Format 1 is a RocksDB database, format 2 has the same rows in segments.
pub const LOG_FORMAT: u32 = 2;

/// What an engine stores.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Purpose {
    Log,
    State,
}

impl Purpose {
    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::Log => "a Raft log",
            Self::State => "a state machine",
        }
    }
}
