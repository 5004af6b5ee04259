//! openraft and what it needs on this member: the log, the state machine, and the records and messages of both.

pub mod applied;
pub mod log_holds;
pub mod log_store;
pub mod log_writer;
pub mod records;
pub mod snapshot;
pub mod state_machine;
#[cfg(test)]
mod storage_suite;
pub mod types;
pub mod wire;

/// The handle of this member's consensus core.
pub type Raft = openraft::Raft<types::TypeConfig, state_machine::StateMachineAdapter>;
