//! Turns Ingresses and the objects of the Gateway API into the table that the gateway of each node serves, and into their
//! statuses. The leader runs [`plan()`], and stores the table in [`shards`]. The crate does no I/O, and never sees a request.
//! Start at [`table`].
//!
//! - **Invariant**: a mistake in one object changes the routes of no other object.
//! - **Invariant**: a route that restricts access in a way that the gateway cannot enforce is closed, and no shorter route gets
//!   its requests.
//! - **Invariant**: a host, a path and a certificate of Ingresses stay with the namespace that has them in the stored table.
//! - **Invariant**: no route leads to a Service or a Secret of another namespace without a ReferenceGrant or a setting of its
//!   class. The exceptions are the URLs of `auth-url` and `mirror-target`, whose response bodies no client gets.

#![forbid(unsafe_code)]

mod annotations;
mod backends;
mod ciphers;
pub mod claims;
mod class_annotations;
mod compatibility;
pub mod error;
pub mod front;
mod gateway_api;
mod inert;
pub mod ingress;
pub mod inputs;
pub mod keys;
pub mod kinds;
pub mod names;
pub mod patterns;
pub mod plan;
mod planner;
mod proxies;
pub mod review;
pub mod shards;
pub mod subject;
pub mod table;
pub mod variables;

pub use planner::plan;
