//! The client itself: which masters there are, and how one of them is chosen.

use std::{sync::Arc, time::Duration};

use anyhow::{Result, bail};
use rustls::ClientConfig;
use tokio::time::timeout;
use tonic::{Response, Status, transport::Channel};
use trireme_transport::{certificates::TlsPaths, dial, tls};

use super::{
    connection::MasterConnection,
    endpoint::Endpoint,
    refused::{Refused, should_try_next_master},
};

const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);
/// Shorter, because a request that any master can answer goes to the next one.
const FAILOVER_CONNECT_TIMEOUT: Duration = Duration::from_secs(2);

/// A client of several masters of one cluster.
#[derive(Clone)]
pub struct EtcdClient {
    endpoints: Vec<Endpoint>,
    pub(super) tls: Arc<ClientConfig>,
}

impl EtcdClient {
    /// A client of the masters at `endpoints`, with the certificate at `credentials`. It connects when it has something to send.
    pub fn new(endpoints: Vec<Endpoint>, credentials: &TlsPaths) -> Result<Self> {
        Ok(Self::with_tls(endpoints, tls::client(credentials)?))
    }

    pub fn with_tls(endpoints: Vec<Endpoint>, tls: ClientConfig) -> Self {
        Self { endpoints, tls: dial::speaking("h2", tls) }
    }

    pub fn endpoints(&self) -> &[Endpoint] {
        &self.endpoints
    }

    /// The same client with one more master.
    pub fn with_endpoint(mut self, endpoint: Endpoint) -> Self {
        if self.endpoints.iter().all(|known| known.address != endpoint.address) {
            self.endpoints.push(endpoint);
        }
        self
    }

    /// The same client, which tries the master at `address` only after all others.
    pub fn trying_last(&self, address: &str) -> Self {
        let mut endpoints = self.endpoints.clone();
        endpoints.sort_by_key(|endpoint| endpoint.address == address);
        Self { endpoints, tls: self.tls.clone() }
    }

    /// A client of the master at `endpoint` alone.
    pub(super) fn only(&self, endpoint: Endpoint) -> Self {
        Self { endpoints: vec![endpoint], tls: self.tls.clone() }
    }

    pub async fn connect(&self, endpoint: &Endpoint) -> Result<MasterConnection> {
        MasterConnection::open(endpoint, &self.tls, CONNECT_TIMEOUT).await
    }

    /// Connects to the first master that answers a linearizable read: it has a leader and every acknowledged write.
    pub async fn connect_to_any(&self) -> Result<MasterConnection> {
        let mut failures = Vec::new();
        for endpoint in &self.endpoints {
            let connecting = async {
                let master = self.connect(endpoint).await?;
                master.linearizable_revision().await?;
                Ok::<_, anyhow::Error>(master)
            };
            match connecting.await {
                Ok(master) => return Ok(master),
                Err(error) => failures.push(format!("{error:#}")),
            }
        }
        bail!("no master responds: {}", failures.join("; "))
    }

    /// Sends a request to one master after the other, until one answers or refuses it for the whole group.
    pub(super) async fn request<T, F>(&self, limit: Duration, call: impl Fn(Channel) -> F) -> Result<T>
    where
        F: Future<Output = Result<Response<T>, Status>>,
    {
        let mut failures = Vec::new();
        for endpoint in &self.endpoints {
            let master = match MasterConnection::open(endpoint, &self.tls, FAILOVER_CONNECT_TIMEOUT).await {
                Ok(master) => master,
                Err(error) => {
                    failures.push(format!("{error:#}"));
                    continue;
                }
            };
            match timeout(limit, call(master.channel)).await {
                Ok(Ok(response)) => return Ok(response.into_inner()),
                Ok(Err(status)) if should_try_next_master(&status) => {
                    failures.push(format!("{}: {}", master.name, Refused::from(&status)));
                }
                Ok(Err(status)) => return Err(Refused::from(&status).into()),
                Err(_) => failures.push(format!("{} did not respond within {limit:?}", master.name)),
            }
        }
        bail!("no master can serve the request now: {}", failures.join("; "))
    }
}
