//! The client of the masters' etcd API that all commands share.
//!
//! [`EtcdClient`] knows the endpoints of several masters. It connects to one of them, or sends a request to one after the other
//! until a master can answer it.

mod client;
mod connection;
mod endpoint;
mod membership;
mod refused;

pub use client::EtcdClient;
pub use connection::MasterConnection;
pub use endpoint::Endpoint;
pub use refused::Refused;
