//! Clusters of `trireme` processes on one machine.
//!
//! This crate owns the files, the certificates, the command lines and the processes of such clusters. It does not know what a
//! master or a node does, and talks to them only through their APIs. Start at [`start`], which creates a cluster with a [`spec`]
//! in a directory ([`layout`]), and at [`supervisor`], which runs it. Tests and benchmarks use [`harness`].
//!
//! - **Invariant**: masters and nodes of a local cluster get their settings from flags, like all others. `trireme up` has no
//!   other way to configure them. Tests and benchmarks use the same code.

#![forbid(unsafe_code)]

pub mod api_switches;
pub mod args;
pub mod balancer;
pub mod caller;
pub mod command_line;
pub mod control;
mod cuts;
pub mod demo;
pub mod firewall;
pub mod harness;
mod ip;
pub mod kubeconfig;
pub mod launch;
pub mod layout;
mod machine;
mod master_health;
mod namespaces;
pub mod network;
pub mod nft;
mod node_pods;
pub mod pki;
pub mod power;
pub mod probe;
pub mod process;
mod processes;
mod resolver_relay;
pub mod routes;
mod running_cluster;
pub mod spec;
pub mod start;
pub mod stop;
pub mod supervisor;
