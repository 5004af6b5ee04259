//! Connects pods to the network: the interface and address of each pod, the routes between nodes, the addresses of Services
//! ([`services`], [`load_balancer`]), the cluster's DNS ([`dns`]), and encryption between nodes ([`encryption`]).
//!
//! This crate owns the network configuration in this node's kernel: links, routes and nftables rules. It has two implementations
//! of [`trireme_containers::network::PodNetwork`]: the built-in [`NodeNetwork`], and [`CniNetwork`], which runs CNI plugins. It
//! never starts containers. Start reading at `node_network.rs`.

#![deny(unsafe_code)]

mod addresses;
mod allocator;
mod bandwidth;
mod cni;
pub mod dns;
pub mod encryption;
mod host_ports;
mod interfaces;
pub mod load_balancer;
mod namespace;
mod netlink;
mod nft;
mod node_network;
mod node_watch;
mod packet_rules;
mod peer;
mod pod_link;
mod protocol;
mod public_key;
mod ranges;
mod routes;
pub mod services;
mod topology;
mod tunnel;
mod uplink;

pub use cni::{CniConfig, CniNetwork};
pub use node_network::{NetworkConfig, NodeNetwork};
pub use node_watch::{ENCRYPTION_KEY, follow_nodes};
pub use peer::Peer;
pub use pod_link::VETH_PREFIX;
pub use public_key::PublicKey;
