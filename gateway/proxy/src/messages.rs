//! What the agent and its proxy say to each other: one line of JSON, and one line in reply. Both are the same program.

use std::{
    collections::{BTreeMap, BTreeSet},
    io,
    net::IpAddr,
    path::{Path, PathBuf},
    sync::Arc,
};

use serde::{Deserialize, Serialize, de::DeserializeOwned};
use tokio::io::{AsyncBufRead, AsyncBufReadExt, AsyncWrite, AsyncWriteExt};
use trireme_gateway_rules::table::{Item, ServicePort};
use trireme_network::services::Backends;

#[derive(Debug, Serialize, Deserialize)]
pub enum Command {
    Update(Update),
    Metrics,
}

/// What has changed. `None` removes a shard or a Service.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Update {
    pub settings: Settings,
    pub shards: BTreeMap<String, Option<Arc<Vec<Item>>>>,
    pub backends: Vec<(ServicePort, Option<Backends>)>,
    pub protected: Option<Protected>,
}

/// The addresses that no annotation may lead to, besides the metadata services.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Protected {
    pub nodes: BTreeSet<IpAddr>,
    /// The masters' addresses, and the addresses that this machine has without reporting them.
    pub others: BTreeSet<IpAddr>,
    pub has_loopback: bool,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Settings {
    /// Where the internal ports are.
    pub addresses: Vec<IpAddr>,
    /// Connections to backends come from these.
    pub sources: Vec<IpAddr>,
    pub writes_access_log: bool,
}

#[derive(Debug, Serialize, Deserialize)]
pub enum Reply {
    /// With the ports that cannot be opened, and why.
    Updated(Vec<String>),
    /// OpenMetrics text without its last line.
    Metrics(String),
}

/// The file with the id of the proxy that takes new connections. A proxy that finds anything else there finishes its connections
/// and ends. If the file is missing, it ends at once.
pub fn current_proxy_file(dir: &Path) -> PathBuf {
    dir.join("current")
}

pub async fn send(to: &mut (impl AsyncWrite + Unpin), message: &impl Serialize) -> io::Result<()> {
    let mut line = serde_json::to_vec(message)?;
    line.push(b'\n');
    to.write_all(&line).await?;
    to.flush().await
}

pub async fn receive<T: DeserializeOwned>(from: &mut (impl AsyncBufRead + Unpin)) -> io::Result<T> {
    let mut line = String::new();
    if from.read_line(&mut line).await? == 0 {
        return Err(io::Error::new(io::ErrorKind::UnexpectedEof, "the other process has ended"));
    }
    Ok(serde_json::from_str(&line)?)
}
