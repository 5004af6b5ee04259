//! TLS connections between the processes of a cluster, and their certificates.
//!
//! This crate owns the accept loop of every server ([`serve`]), connections to servers ([`dial`]), the identity of a peer
//! ([`identity`]), and the cluster's certificates: [`certificates`] creates, stores and renews them, [`tls`] uses new ones
//! without a restart. Start with [`tls`].
//!
//! [`streams`] serves the protocols that kubectl uses for commands and ports in pods. All other protocols belong to other crates.

#![forbid(unsafe_code)]

pub mod certificates;
pub mod dial;
pub mod identity;
pub mod serve;
pub mod splice;
pub mod streams;
pub mod tcp;
pub mod tls;
pub mod trusted_tls;
pub mod unverified_tls;
