//! Keeps the table of the built-in gateway, the Services in front of it, and the statuses of Ingresses and of the Gateway API.
//! `gateway/rules/` decides what they are, and `gateway/proxy/` serves the table on each node.
//!
//! Each pass plans everything, and writes what differs: first the table, so that a status never promises a route that is not
//! stored.

mod classes;
mod controller;
mod fronts;
mod table;
mod watches;

pub use controller::{GATEWAY_API_PART, INGRESS_PART, NAME, start};
