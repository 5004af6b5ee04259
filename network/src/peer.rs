//! The other nodes, as routes and nftables rules need them.

use std::net::IpAddr;

use trireme_primitives::ip_cidr::IpCidr;

use super::public_key::PublicKey;

/// Another node: the ranges of its pods, and its addresses.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Peer {
    pub pod_cidrs: Vec<IpCidr>,
    /// At most one of each IP version.
    pub addresses: Vec<IpAddr>,
    /// Set if the node encrypts the traffic of pods.
    pub encryption_key: Option<PublicKey>,
}
