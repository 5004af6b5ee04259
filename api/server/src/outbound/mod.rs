//! The connections that a master opens: to node agents, to pods and to webhooks.

pub mod node_agent;
pub mod node_client;
pub mod pod_dialer;
pub mod proxy;
pub mod service_endpoint;
mod state;
pub mod webhook;

pub use state::Outbound;
