//! The commands that administer a cluster: its masters, its store, snapshots, certificates, zones and network policies.
//!
//! Each works on the local cluster, on this machine's cluster, or, with `--endpoints`, on masters anywhere. This crate owns the
//! commands' arguments, what they print, and the one client of the masters' etcd API. It never runs a master itself, and reads a
//! data directory only if its master is stopped. Start at [`etcd_client`], then read [`members`] or [`store`].

#![forbid(unsafe_code)]
#![deny(clippy::print_stdout, clippy::print_stderr)]

pub mod api_args;
pub mod certs;
pub mod cluster_args;
pub mod etcd_client;
pub mod installed;
pub mod listing;
pub mod members;
pub mod network;
pub mod pki;
pub mod settings_file;
pub mod snapshot;
pub mod split_brain;
pub mod store;
pub mod zones;
