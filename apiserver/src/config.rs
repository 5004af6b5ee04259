//! The configuration of the API server.

use std::{sync::Arc, time::Duration};

use trireme_api::{clock::Clock, ip_cidr::IpCidr};
use trireme_kinds::{features::FeatureGates, runtime_config::RuntimeConfig};
use trireme_storage::store::Store;

use crate::{security_config::SecurityConfig, service_cidr::ServiceCidrs};

pub struct ApiServerConfig {
    pub store: Arc<dyn Store>,
    pub runtime_config: RuntimeConfig,
    pub feature_gates: FeatureGates,
    pub clock: Arc<dyn Clock>,
    /// The ranges of the Services' addresses.
    pub service_cidrs: ServiceCidrs,
    /// The ranges of the pods' addresses.
    pub pod_cidrs: Vec<IpCidr>,
    /// How to connect to node agents. Without it, `pods/log` fails, and the metrics APIs are not served.
    pub node_client: Option<NodeClientConfig>,
    pub security: SecurityConfig,
    /// The names under which `componentstatuses` lists the store and what the leader runs.
    pub components: Vec<&'static str>,
    pub version: VersionInfo,
    /// The seed for UIDs, generated names and allocations.
    pub random_seed: [u8; 32],
    /// How many events each resource keeps for watches that resume.
    pub watch_history: usize,
    /// How often a watcher gets a bookmark if it allows them. Kubernetes sends one every minute.
    pub bookmark_period: Duration,
    /// A connection accepts no new requests after one to two times this duration. Clients then reconnect, and spread over all
    /// masters again after one was away.
    pub connection_age: Duration,
    /// More paths, which the binary adds.
    pub extra: axum::Router,
}

/// How to connect to node agents.
pub struct NodeClientConfig {
    /// Trusts the authority of the agents' certificates, and has this server's own certificate.
    pub tls: rustls::ClientConfig,
    pub reach: NodeReach,
}

/// Which addresses of nodes the server connects to. A node writes its own address, so the address may be false.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum NodeReach {
    /// Only addresses that another machine can have.
    Network,
    /// Loopback addresses, too, because all processes of the cluster run on this machine.
    Loopback,
}

/// The content of `/version`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct VersionInfo {
    /// The minor version of the Kubernetes API: 36 for Kubernetes 1.36.
    pub minor: u32,
    /// The version of Trireme: `0.1.0`.
    pub trireme: String,
    pub git_commit: String,
    /// RFC 3339.
    pub build_date: String,
}

impl VersionInfo {
    /// `v1.36.0+trireme-0.1.0`
    pub fn git_version(&self) -> String {
        format!("v1.{}.0+trireme-{}", self.minor, self.trireme)
    }
}
