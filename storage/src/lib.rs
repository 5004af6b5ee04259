//! The replicated state machine and the Raft log of Trireme, on disk.
//!
//! This crate owns revisions, transactions, history, leases, compaction, snapshots and the records of the Raft log. It stores
//! the state in RocksDB and the log in append-only files, or both in memory for tests. It knows neither Kubernetes nor the
//! network nor Raft's rules. Start with the data types in [`model`], then read the [`store`] interface for the other crates, and
//! [`state_machine`], which applies the log.
//!
//! # Versions, engines and snapshots
//!
//! The store keeps several versions of each key, over a small `engine` interface. RocksDB implements it, and so does an engine in
//! memory for tests, which can simulate a power loss. Each engine keeps a disk reserve, so that a member can go on with a full
//! disk.
//!
//! Each transaction that changes something gets the next revision. The replaced values go to history in the same batch. So reads
//! and watches can start at any revision back to the compaction point, and compaction is one range delete. The values of the keys
//! that were written last also stay in memory (`recent_values`), so the next write of such a key reads nothing from RocksDB.
//!
//! The data directory of a master has two engines (`docs/decisions/005-two-databases.md`). The log's engine
//! ([`engine::segments`]) syncs every append. The state's engine does not sync: after a crash, the log restores what is missing.
//!
//! A snapshot for another member is a RocksDB checkpoint, sent file by file with checksums. `trireme snapshot save` writes the
//! same files as one stream (`portable`), and `restore` turns them into the start of a new cluster.
//!
//! - **Invariant**: a value from memory is never older than one that the engine has returned before.
//! - **Invariant**: every record on disk starts with the version of its format. Newer formats are refused before anything
//!   changes.
//! - **Invariant**: a restored state depends only on the snapshot, not on the member.

#![forbid(unsafe_code)]

pub mod codec;
pub mod command;
pub mod content;
pub mod data_size;
pub mod engine;
mod event_hub;
pub mod fail_point;
pub mod format;
mod format_number;
pub mod gather;
mod hash_history;
mod history;
pub mod import;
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
