//! A connection to one master's etcd API.

use std::{sync::Arc, time::Duration};

use anyhow::{Context, Error, Result};
use rustls::ClientConfig;
use tokio::time::timeout;
use tonic::{Response, Status, transport::Channel};
use trireme_etcd::proto::etcdserverpb::{
    RangeRequest, StatusRequest, kv_client::KvClient, maintenance_client::MaintenanceClient,
};
use trireme_transport::dial;

use super::{endpoint::Endpoint, refused::Refused};

/// Limits the responses that do not depend on how much the store holds.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(10);
/// Chunks of a snapshot, and ranges, may be larger than tonic's default limit.
const MAX_MESSAGE_BYTES: usize = 64 << 20;

/// A connection to one master. Clones share it.
#[derive(Clone)]
pub struct MasterConnection {
    /// What messages call the master.
    pub name: String,
    pub(super) channel: Channel,
}

impl MasterConnection {
    pub(super) async fn open(endpoint: &Endpoint, tls: &Arc<ClientConfig>, limit: Duration) -> Result<Self> {
        let name = endpoint.name.clone();
        let channel = timeout(limit, dial::channel(&endpoint.address, tls))
            .await
            .with_context(|| format!("{name} does not respond"))?
            .with_context(|| format!("cannot connect to {name}"))?;
        Ok(Self { name, channel })
    }

    pub fn maintenance(&self) -> MaintenanceClient<Channel> {
        MaintenanceClient::new(self.channel.clone()).max_decoding_message_size(MAX_MESSAGE_BYTES)
    }

    pub fn key_values(&self) -> KvClient<Channel> {
        KvClient::new(self.channel.clone()).max_decoding_message_size(MAX_MESSAGE_BYTES)
    }

    /// The store's revision, from a linearizable read: the master has every write that was acknowledged before the call.
    pub async fn linearizable_revision(&self) -> Result<i64> {
        let nothing = RangeRequest { key: b"\0".to_vec().into(), count_only: true, ..RangeRequest::default() };
        let response = self.call(RESPONSE_TIMEOUT, self.key_values().range(nothing)).await?;
        Ok(response.header.map_or(0, |header| header.revision))
    }

    /// The newest revision that this master has.
    pub async fn own_revision(&self) -> Result<i64> {
        let response = self.call(RESPONSE_TIMEOUT, self.maintenance().status(StatusRequest::default())).await?;
        Ok(response.header.map_or(0, |header| header.revision))
    }

    /// Waits for the response to `call`. Errors name the master.
    pub async fn call<T>(&self, limit: Duration, call: impl Future<Output = Result<Response<T>, Status>>) -> Result<T> {
        let response = timeout(limit, call).await.with_context(|| format!("{} did not respond within {limit:?}", self.name))?;
        response.map(Response::into_inner).map_err(|status| self.refusal(&status))
    }

    /// The error for a status that this master answered with.
    pub fn refusal(&self, status: &Status) -> Error {
        Error::new(Refused::from(status)).context(self.name.clone())
    }
}
