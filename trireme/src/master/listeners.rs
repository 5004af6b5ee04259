//! The sockets that a master listens on.

use std::net::SocketAddr;

use anyhow::{Context, Result};
use trireme_transport::tcp::Listener;

use crate::settings::MasterSettings;

/// The sockets that a master listens on. They are bound before anything else starts, so that a port in use changes nothing.
pub struct Listeners {
    /// The Kubernetes API.
    pub api: Vec<Listener>,
    pub etcd: Listener,
    /// The other masters.
    pub peer: Listener,
}

impl Listeners {
    pub fn bind(settings: &MasterSettings) -> Result<Self> {
        let api = settings.listen_api.iter().copied().map(listen).collect::<Result<_>>()?;
        Ok(Self { api, etcd: listen(settings.listen_client)?, peer: listen(settings.listen_peer)? })
    }
}

pub fn listen(address: SocketAddr) -> Result<Listener> {
    Listener::bind(address).with_context(|| format!("cannot listen on {address}"))
}
