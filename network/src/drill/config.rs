//! What a node needs to take part in drills.

use std::net::IpAddr;

use rustls::ClientConfig;

pub struct DrillConfig {
    pub node_name: String,
    pub node_address: IpAddr,
    /// `host:port`.
    pub masters: Vec<String>,
    /// For connections to the masters.
    pub tls: ClientConfig,
}
