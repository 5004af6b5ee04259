//! What storage and device drivers have in common: they run in processes of their own, and talk to the agent through sockets in
//! the kubelet's directories. `volume/remote/` and `devices/` build on this. Start with `discovery.rs`.
//!
//! - **Invariant**: every call to a driver has a time limit, and only the pods that use the driver wait for it.
//! - **Invariant**: a call that changes something runs to its end, even if its pod is deleted. The call that undoes it comes
//!   after.

pub mod api;
mod authority;
pub mod dir;
pub mod discovery;
pub mod error;
pub mod host;
pub mod locks;
pub mod socket;
pub mod table;
