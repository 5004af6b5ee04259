//! Enforces NetworkPolicies for the pods of this node, with nftables (`docs/decisions/022-policies-and-gateway.md`).
//!
//! `model.rs` says what a policy means. `ruleset.rs` turns the policies into sets and chains, `script.rs` writes the difference to
//! what the kernel has, and `enforcer.rs` repeats that after each change. A cluster without policies has no rules.

mod built_in;
mod enforcer;
mod gate;
mod kernel;
mod model;
mod objects;
mod ruleset;
mod script;

pub use built_in::{as_ingress_nginx, dns_server, gateways, replaces_ingress_nginx};
pub use enforcer::{Enforcer, PolicyConfig};
pub(crate) use gate::Gate;
pub use kernel::{drop_counters, remove_rules};
pub use model::{Connection, Decision, Direction, Party, Policy, decide};
