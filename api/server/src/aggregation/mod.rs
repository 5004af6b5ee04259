//! Aggregated APIs: versions of API groups that other servers serve, as APIServices say. Each master probes those servers by
//! itself, and keeps what they say about themselves.
//!
//! - **Invariant**: discovery never waits for another server.
//! - **Invariant**: no APIService takes over a built-in group other than the metrics groups.
//! - **Invariant**: only this server writes the headers that tell the other one who the caller is.
//! - **Invariant**: the other server can read a request only as the verb, the resource and the selectors that were authorized.

mod connection;
mod descriptions;
mod forward;
pub mod identity;
mod probe;
mod remotes;
mod state;
mod target;

pub use self::{
    forward::Forwarded,
    remotes::{ApiServices, Remote, Remotes, is_metrics_group},
    state::Aggregation,
    target::as_authorized,
};
