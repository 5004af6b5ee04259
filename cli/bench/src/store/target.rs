//! A store under load: its members and the connections to them.

use std::sync::Arc;

use anyhow::{Context, Result};
use http::Uri;
use rustls::ClientConfig;
use trireme_etcd::proto::etcdserverpb::{
    StatusRequest, kv_client::KvClient, lease_client::LeaseClient, maintenance_client::MaintenanceClient,
    watch_client::WatchClient,
};

use super::metrics::Usage;
use crate::measure::connection::{self, Connection};

/// Responses may have any size, because ranges can be large.
const MAX_MESSAGE_BYTES: usize = usize::MAX;

/// A member of a store, and the connections to it.
struct Member {
    url: Uri,
    connections: Vec<Connection>,
    is_leader: bool,
}

/// A store under load.
pub struct TargetStore {
    pub name: String,
    tls: Arc<ClientConfig>,
    members: Vec<Member>,
}

/// The members that get the requests.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Recipients {
    All,
    Followers,
}

impl TargetStore {
    /// Opens `connections` to each of `endpoints`.
    pub async fn open(name: &str, endpoints: &[Uri], tls: ClientConfig, connections: usize) -> Result<Self> {
        let tls = Arc::new(tls);
        let mut members = Vec::new();
        for url in endpoints {
            let mut opened = Vec::new();
            for _ in 0..connections {
                opened.push(Connection::open(url, &tls).await?);
            }
            let first = opened.first().context("at least one connection is needed")?.clone();
            let status = MaintenanceClient::with_origin(first, url.clone()).status(StatusRequest {}).await;
            let status = status.with_context(|| format!("{url} does not return its status"))?.into_inner();
            let is_leader = status.header.is_some_and(|header| header.member_id == status.leader);
            members.push(Member { url: url.clone(), connections: opened, is_leader });
        }
        Ok(Self { name: name.to_owned(), tls, members })
    }

    /// The connection of the client with this number. Clients are spread evenly over the members, then over their connections.
    fn connection(&self, recipients: Recipients, client: usize) -> (Connection, Uri) {
        let may_use_leader = recipients == Recipients::All || self.members.len() == 1;
        let members: Vec<&Member> = self.members.iter().filter(|member| may_use_leader || !member.is_leader).collect();
        let member = members[client % members.len()];
        let connection = &member.connections[(client / members.len()) % member.connections.len()];
        (connection.clone(), member.url.clone())
    }

    pub fn key_value(&self, recipients: Recipients, client: usize) -> KvClient<Connection> {
        let (connection, origin) = self.connection(recipients, client);
        KvClient::with_origin(connection, origin).max_decoding_message_size(MAX_MESSAGE_BYTES)
    }

    pub fn lease(&self, client: usize) -> LeaseClient<Connection> {
        let (connection, origin) = self.connection(Recipients::All, client);
        LeaseClient::with_origin(connection, origin)
    }

    pub fn maintenance(&self, client: usize) -> MaintenanceClient<Connection> {
        let (connection, origin) = self.connection(Recipients::All, client);
        MaintenanceClient::with_origin(connection, origin).max_decoding_message_size(MAX_MESSAGE_BYTES)
    }

    pub fn watch(&self, client: usize) -> WatchClient<Connection> {
        let (connection, origin) = self.connection(Recipients::All, client);
        WatchClient::with_origin(connection, origin).max_decoding_message_size(MAX_MESSAGE_BYTES)
    }

    /// The resources that all members have used so far.
    pub async fn usage(&self) -> Result<Usage> {
        let mut total = Usage::default();
        for member in &self.members {
            total = total.add(Usage::parse(&connection::page(&member.url, "/metrics", &self.tls).await?));
        }
        Ok(total)
    }
}
