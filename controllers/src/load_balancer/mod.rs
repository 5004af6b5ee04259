//! Gives addresses from the operator's pool to Services of type LoadBalancer.
//!
//! Watches Services and Nodes. Owns the load balancer status of Services without a `loadBalancerClass`; other classes belong to
//! other controllers. The nodes decide among themselves which of them answers for an address (`network/src/load_balancer/`).

mod allocations;
mod controller;
mod requested;

pub use controller::{NAME, start};
