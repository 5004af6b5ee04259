//! What the processes of a cluster need to talk to each other: connections, their protection, and the tasks that serve them.
//!
//! This crate owns the accept loop of the servers ([`serve`]), connections to servers ([`dial`], [`http1`]), the identity of a peer
//! ([`identity`]), and the cluster's certificates: [`certificates`] creates, stores and renews them, [`tls`] uses new ones
//! without a restart. [`streams`] serves the protocols that kubectl uses for commands and ports in pods, and [`node_feed`] has the
//! frames that masters send to all nodes. It never knows what a request means. Start with [`tls`].
//!
//! - **Invariant**: no API accepts a connection without TLS. Only DNS and the ports for health checks do, and DNS has its own
//!   accept loop. The balancer passes on TLS connections without decrypting them.
//! - **Invariant**: at every moment, and after a crash at any moment, a key file contains the key of the certificate beside it.

#![forbid(unsafe_code)]

pub mod certificates;
pub mod delay_line;
pub mod dial;
pub mod http1;
pub mod identity;
pub mod joined_writes;
pub mod node_feed;
pub mod node_tunnel;
pub mod proxies;
pub mod serve;
pub mod splice;
pub mod streams;
pub mod tasks;
pub mod tcp;
pub mod tls;
pub mod unverified_tls;
