//! The sockets that a master listens on.

use std::net::SocketAddr;

use anyhow::{Context, Result};
use tokio::net::TcpListener;
use trireme_transport::serve;

use crate::settings::MasterSettings;

/// The sockets that a master listens on. They are bound before anything else starts, so that a port in use changes nothing.
pub struct Listeners {
    /// The Kubernetes API.
    pub api: Vec<TcpListener>,
    pub etcd: TcpListener,
    /// The other masters.
    pub peer: TcpListener,
}

impl Listeners {
    pub fn bind(settings: &MasterSettings) -> Result<Self> {
        let api = settings.listen_api.iter().copied().map(listen).collect::<Result<_>>()?;
        Ok(Self { api, etcd: listen(settings.listen_client)?, peer: listen(settings.listen_peer)? })
    }
}

fn listen(address: SocketAddr) -> Result<TcpListener> {
    serve::listen(address).with_context(|| format!("cannot listen on {address}"))
}
