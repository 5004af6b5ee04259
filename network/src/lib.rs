//! Connects pods to the network: the interface and address of each pod, the routes between nodes, the addresses of Services
//! ([`services`], [`load_balancer`]), the cluster's DNS ([`dns`]), network policies ([`policy`]), encryption between nodes
//! ([`encryption`]), and the probes that keep traffic away from lost machines ([`reachability`]). It also carries out each
//! [`drill`].
//!
//! This crate owns the network configuration in this node's kernel: links, routes and nftables rules. It has two implementations
//! of [`trireme_containers::network::PodNetwork`]: the built-in [`NodeNetwork`], and [`CniNetwork`], which runs CNI plugins. It
//! never starts containers. Start reading at `node_network.rs`.
//!
//! # Pods
//!
//! Each pod gets a pair of interfaces and a single address (`pod_link`). There is no bridge: the node routes every packet,
//! between its own pods too. `topology` decides how it reaches the pods of other nodes. Everything compares what the kernel has
//! with what it should have, and changes only the difference. CNI plugins can replace this network.
//!
//! - **Invariant**: traffic inside the cluster keeps its source address, except where the response would not come back.
//! - **Invariant**: a pod cannot send from an address that is not its own.
//! - **Invariant**: no container of a pod runs before the network policies that are older than the pod are in force for it.
//! - **Invariant**: an agent that restarts changes no interface, route or rule that is already right.
//! - **Invariant**: packets between pods on nodes that encrypt never leave a node unencrypted, even while the interface for
//!   encryption is missing.
//!
//! # Services and DNS
//!
//! A pure plan says what happens to the traffic of each Service, and only the difference to the nftables in the kernel is
//! written, in one transaction (`docs/decisions/008-routes-and-maps.md`). The nodes decide without the masters which of them
//! answers for the address of a load balancer.
//!
//! The zone of the DNS server is an immutable snapshot, built from Services, EndpointSlices and Namespaces, and replaced after
//! each change. So queries never wait. The snapshot is also on disk, for a node that starts while no master answers. Each node
//! has the address of the Service `kube-system/kube-dns` on its loopback interface.
//!
//! - **Invariant**: the rules for Services depend on the current objects and the avoided machines only, and not on what happened
//!   before.

#![deny(unsafe_code)]

mod addresses;
mod allocator;
mod avoided;
mod bandwidth;
mod cni;
pub mod dns;
pub mod drill;
pub mod encryption;
pub mod gateway_address;
mod host_ports;
mod interfaces;
pub mod load_balancer;
pub mod machine_network;
mod namespace;
mod netlink;
mod nft;
mod node_informers;
mod node_network;
mod node_watch;
mod packet_rules;
mod peer;
mod pod_link;
pub mod policy;
mod protocol;
mod public_key;
mod ranges;
pub mod reachability;
mod routes;
pub mod services;
mod topology;
mod tunnel;
mod uplink;

pub use avoided::{Avoided, AvoidedReceiver};
pub use cni::{CniConfig, CniNetwork};
pub use encryption::Nat;
pub use node_informers::node_informers;
pub use node_network::{NetworkConfig, NodeNetwork};
pub use node_watch::{ENCRYPTION_KEY, follow_nodes};
pub use peer::Peer;
pub use pod_link::VETH_PREFIX;
pub use protocol::Protocol;
pub use public_key::PublicKey;
