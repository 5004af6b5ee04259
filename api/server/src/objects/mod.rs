//! The stored objects: the store, its encryption, and the watch caches in front of it. Start with [`Objects`].
//!
//! Objects are stored as the JSON that clients get, without the resourceVersion, which is added once, in the watch cache. Other
//! versions and protobuf are made when the first client needs them, and kept with the object. The task that feeds the caches also
//! replaces the catalogue of kinds, in the order of the log (`docs/decisions/010-catalogue-in-log-order.md`).
//!
//! The server reaches the store only through [`encryption`], so Raft, the disks and the etcd API never see the keys or the plain
//! text. Roles, quotas and control loops all rely on complete caches. So a master that cannot decrypt a value stops serving
//! objects altogether, and hands the leadership over, until it can fill its caches again.
//!
//! - **Invariant**: every master serves a custom kind from the same revision on.
//! - **Invariant**: a value that cannot be decrypted is an error, never a missing object.
//! - **Invariant**: errors of the store become a Kubernetes `Status` in one place, [`store_error`].

pub mod cache;
pub mod encryption;
pub mod endpoints;
pub mod form;
pub mod keys;
pub mod metadata;
pub mod read_barrier;
pub mod references;
pub mod selector_text;
mod state;
pub mod store_error;
pub mod stored_json;
pub mod target;

pub use state::{Objects, ObjectsConfig};
