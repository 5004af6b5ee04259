//! The configuration of the API server.

use std::{sync::Arc, time::Duration};

use trireme_kinds::{features::FeatureGates, runtime_config::RuntimeConfig};
use trireme_primitives::{clock::Clock, ip_cidr::IpCidr};
use trireme_storage::store::Store;

use crate::{
    admission::service::cidrs::ServiceCidrs, console::Console, discovery::version::VersionInfo,
    outbound::node_client::NodeClientConfig, security_config::SecurityConfig,
};

pub struct ApiServerConfig {
    pub store: Arc<dyn Store>,
    pub runtime_config: RuntimeConfig,
    pub feature_gates: FeatureGates,
    pub clock: Arc<dyn Clock>,
    /// The ranges of the Services' addresses.
    pub service_cidrs: ServiceCidrs,
    /// The ranges of the pods' addresses.
    pub pod_cidrs: Vec<IpCidr>,
    /// The DNS domain in the certificates of pods.
    pub cluster_domain: String,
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
    /// How long an Event is kept after it was last written.
    pub event_ttl: Duration,
    /// How often a watcher gets a bookmark if it allows them. Kubernetes sends one every minute.
    pub bookmark_period: Duration,
    /// A connection accepts no new requests after one to two times this duration. Clients then reconnect, and spread over all
    /// masters again after one was away.
    pub connection_age: Duration,
    /// More paths below `/trireme/`, which the binary adds. Their requests have the extension `Option<Identity>`: the user of the
    /// connection, or `None` if a token or an impersonation names another.
    pub extra: axum::Router,
    /// Served at `/console`.
    pub console: Option<Arc<dyn Console>>,
}
