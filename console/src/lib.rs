//! The console: the page that each master serves at `/console`, the reports that only a master can make for it, and the command that
//! opens it. Everything else the page gets from the Kubernetes API, as its user. This crate never knows how a user logs in; the API
//! server does that. Start at [`server`]. The page itself is in `web/`, and what is built from it in `bundle/`.
//!
//! - **Invariant**: a report is only given to a user who may read everything that it is made from.
//! - **Invariant**: all readers share a report, so its cost does not grow with their number.

#![forbid(unsafe_code)]
#![deny(clippy::print_stdout, clippy::print_stderr)]
#![expect(clippy::result_large_err, reason = "an error ends its request; it is not on a hot path")]

mod bundle;
pub mod command;
mod forwarder;
mod incident;
mod map;
mod objects;
mod page;
mod raft;
mod recorder;
pub mod server;
mod sessions;
mod shared_report;
