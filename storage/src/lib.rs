//! The replicated state machine and the Raft log of Trireme, on disk.
//!
//! This crate owns revisions, transactions, history, leases, compaction, snapshots and the records of the Raft log. It stores
//! them in RocksDB, or in memory for tests. It knows neither Kubernetes nor the network nor Raft's rules. Start with the data
//! types in [`model`], then read the [`store`] interface for the other crates, and [`state_machine`], which applies the log.

#![forbid(unsafe_code)]

pub mod codec;
pub mod command;
pub mod content;
pub mod engine;
mod event_hub;
pub mod fail_point;
pub mod format;
pub mod gather;
mod hash_history;
mod history;
mod layout;
mod lease;
pub mod local;
pub mod log;
pub mod log_sizes;
pub mod metrics;
pub mod model;
mod overlay;
pub mod planted_bug;
pub mod portable;
mod recent_values;
pub mod restore;
pub mod retention;
pub mod rows;
pub mod snapshot;
pub mod state_machine;
pub mod store;
mod transaction;
pub mod validate;
pub mod verify;
mod visit;
