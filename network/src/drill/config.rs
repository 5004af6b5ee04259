//! What a node needs to take part in drills.

use rustls::ClientConfig;

pub struct DrillConfig {
    pub node_name: String,
    /// `host:port`.
    pub masters: Vec<String>,
    /// For connections to the masters.
    pub tls: ClientConfig,
}
