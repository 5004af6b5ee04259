//! The gateway for Ingresses and the Gateway API on one node (`docs/decisions/022-policies-and-gateway.md`).
//!
//! [`node`] is a part of the node agent. It follows the table that the leader has stored and the endpoints of its Services, and
//! sends both to a process of its own. That process is the [`proxy`]: it outlives the agent, runs without root and without
//! credentials, and never sees an Ingress.
//! Start reading at `proxy/exchange.rs`, which has the steps of a request.
//!
//! - **Invariant**: a request is sent to a second endpoint only if the first has not got it, or it may be repeated and the
//!   gateway has its whole body.
//! - **Invariant**: a request uses one version of the table from start to end, and no change of the table closes a connection.
//! - **Invariant**: a backend gets the path that was matched, or one that means the same.
//! - **Invariant**: no URL in an annotation and no external name leads to a node, a master or a metadata service
//!   (`upstream/guard.rs`).

#![forbid(unsafe_code)]

mod filters;
mod interned;
pub mod messages;
pub mod node;
mod path;
pub mod proxy;
mod routes;
mod sequence;
mod tls;
mod upstream;

/// The hidden sub-command of `trireme` that runs the proxy.
pub const SERVE: &str = "serve-gateway";
