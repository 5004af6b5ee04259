//! The etcd v3 gRPC API over Trireme's store: key-values, watches, leases, cluster members, maintenance, locks and elections. The
//! crate owns the mapping between etcd's messages and [`trireme_storage::model`], and etcd's validation of requests and its
//! errors. It never interprets values: Kubernetes objects are only keys that need more permissions. It learns about the Raft
//! group through the trait [`group::Group`]. Start reading at [`server::EtcdServer`] and `key_value.rs`, which has the read path
//! and the write path.
//!
//! Each of etcd's services has one file. `convert` translates between etcd's messages and the types of the store, `check` has
//! etcd's validation, and `error` its codes and texts. What the store does not know, such as members and alarms, comes through
//! the trait in `group`. Locks and elections queue their clients by create revision (`lock_queue`).
//!
//! Large ranges are sent page by page while they are read, all at one revision (`paged_range`). So the memory for a response does
//! not depend on its size, and a slow client delays only itself. Ranges that must be sorted or filtered, and those in
//! transactions, are collected in memory first.
//!
//! - **Invariant**: a response has the length that its first bytes announce, or ends with an error.
//! - **Invariant**: keys and values are shared from the store to the connection, and not copied. Large ranges are copied once,
//!   from the engine into the frames that are sent.
//! - **Invariant**: Kubernetes' objects are a range of keys that only administrators may access.

#![forbid(unsafe_code)]

mod auth;
mod caller;
mod check;
mod cluster;
mod convert;
mod election;
mod error;
pub mod group;
mod http_endpoints;
mod key_value;
mod lease;
mod lock;
mod lock_queue;
mod maintenance;
mod operation;
mod paged_range;
pub mod proto;
mod range;
mod serve;
mod server;
mod transport_error;
mod watch;

pub use caller::Caller;
pub use error::{EtcdError, REASON};
pub use serve::ServeError;
pub use server::{EtcdServer, EtcdServerConfig, SERVED_VERSION};
