//! The console: the page that each master serves at `/console`, the reports that only a master can make for it, and the command that
//! opens it. Everything else the page gets from the Kubernetes API, as its user. This crate never knows how a user logs in; the API
//! server does that. Start at [`server`]. The page itself is in `web/`, and what is built from it in `bundle/`.
//!
//! - **Invariant**: a report only holds what its reader may read. The exception is the cluster's name and ID, which every user gets.
//! - **Invariant**: all readers share each pass over all pods. So no pod is decoded more often because there are more readers,
//!   except for the pods of a node whose page is open.

#![forbid(unsafe_code)]
#![deny(clippy::print_stdout, clippy::print_stderr)]
#![expect(clippy::result_large_err, reason = "an error ends its request; it is not on a hot path")]

mod bundle;
mod capacity;
mod capacity_reports;
pub mod command;
mod forwarder;
mod incident;
mod map;
mod objects;
mod overview;
mod page;
mod raft;
mod recorder;
pub mod server;
mod sessions;
mod shared_report;
