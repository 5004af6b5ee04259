//! The node agent runs the pods of one node. Kubernetes calls it the kubelet.
//!
//! The crate owns the Node object and its heartbeats, the pods' containers, volumes, probes, hooks and logs, and the agent's
//! HTTPS API. It never knows the store, the masters or other nodes: it uses the Kubernetes API like any client, and runs
//! containers through the [`trireme_containers::runtime::Runtime`] trait. Start with [`agent::run`], then read `pod/plan.rs`
//! (decides the next steps for a pod) and `pod/worker/` (does them).

#![deny(unsafe_code)]

pub mod agent;
pub mod config;
pub mod context;
pub mod events;
pub mod eviction;
pub mod fleet;
mod go_text;
pub mod housekeeping;
pub mod image_collection;
pub mod log;
pub mod node;
pub mod pod;
mod pod_metrics;
pub mod probe;
pub mod registry;
pub mod server;
pub mod stats;
pub mod volume;

pub use agent::{NodeAgentError, run};
pub use config::NodeAgentConfig;
pub use fleet::{FleetConfig, run_hollow_fleet};
