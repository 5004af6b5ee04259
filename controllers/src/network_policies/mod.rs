//! Tells the nodes which pods have which addresses, so that they can enforce network policies (`network/src/policy/`).
//!
//! Watches NetworkPolicies, pods and Nodes. Owns one `PeerSlice` for each node with pods, while the cluster has a policy.

mod controller;
mod groups;

pub use controller::{NAME, start};
