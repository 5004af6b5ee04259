//! Connections to a node behind NAT, which the node opens in advance.
//!
//! The node keeps a few idle connections to each master. To use one, the master sends one byte. The node returns that byte, connects
//! the tunnel to its own API, and opens a new idle connection. TLS between the master and the node then runs inside the tunnel, so
//! both check each other's certificates as on a direct connection.

use std::{
    collections::{HashMap, VecDeque},
    io,
    pin::pin,
    time::Duration,
};

use hyper::upgrade::Upgraded;
use hyper_util::rt::TokioIo;
use parking_lot::Mutex;
use tokio::{
    io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt},
    sync::Notify,
    time::{Instant, timeout, timeout_at},
};

/// The name of the protocol in the HTTP upgrade.
pub const PROTOCOL: &str = "trireme-tunnel";
/// How many idle connections a node keeps to each master.
pub const IDLE_CONNECTIONS: usize = 4;
/// A master also has the connections from before a restart of the node.
const MAX_IDLE_CONNECTIONS: usize = 2 * IDLE_CONNECTIONS;
const START_BYTE: u8 = 1;
/// How long a node may take to confirm a connection, and to replace those that are in use.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(3);

pub type Tunnel = TokioIo<Upgraded>;

/// The idle connections of all nodes to one master.
pub struct Tunnels<Stream = Tunnel> {
    /// The newest connection of each node is the last.
    idle: Mutex<HashMap<String, VecDeque<Stream>>>,
    offered: Notify,
}

impl<Stream> Default for Tunnels<Stream> {
    fn default() -> Self {
        Self { idle: Mutex::default(), offered: Notify::new() }
    }
}

impl<Stream: AsyncRead + AsyncWrite + Unpin> Tunnels<Stream> {
    /// Adds a connection of `node`. Its oldest connection is closed if it has too many.
    pub fn offer(&self, node: &str, stream: Stream) {
        let mut idle = self.idle.lock();
        let of_node = idle.entry(node.to_owned()).or_default();
        of_node.push_back(stream);
        if of_node.len() > MAX_IDLE_CONNECTIONS {
            of_node.pop_front();
        }
        self.offered.notify_waiters();
    }

    pub fn has_node(&self, node: &str) -> bool {
        self.idle.lock().contains_key(node)
    }

    /// Closes the idle connections of `node`.
    pub fn forget(&self, node: &str) {
        self.idle.lock().remove(node);
    }

    /// Returns a connection to the API of `node`. `None` if the node has no tunnel that works.
    pub async fn open(&self, node: &str) -> Option<Stream> {
        loop {
            let mut stream = self.take(node).await?;
            match timeout(RESPONSE_TIMEOUT, start(&mut stream)).await {
                Ok(Ok(())) => return Some(stream),
                // The node has closed this connection, for example when it restarted.
                Ok(Err(_)) => {}
                // The older connections have the same way to the node.
                Err(_) => self.forget(node),
            }
        }
    }

    async fn take(&self, node: &str) -> Option<Stream> {
        let deadline = Instant::now() + RESPONSE_TIMEOUT;
        loop {
            let offered = pin!(self.offered.notified());
            if let Some(stream) = self.idle.lock().get_mut(node)?.pop_back() {
                return Some(stream);
            }
            if timeout_at(deadline, offered).await.is_err() {
                self.forget(node);
            }
        }
    }
}

async fn start(stream: &mut (impl AsyncRead + AsyncWrite + Unpin)) -> io::Result<()> {
    stream.write_u8(START_BYTE).await?;
    stream.flush().await?;
    stream.read_u8().await.map(drop)
}

/// The node's side: waits until the master starts to use an idle connection.
///
/// # Errors
/// When the connection ends first.
pub async fn wait_for_use(stream: &mut (impl AsyncRead + AsyncWrite + Unpin)) -> io::Result<()> {
    stream.read_u8().await?;
    stream.write_u8(START_BYTE).await?;
    stream.flush().await
}

#[cfg(test)]
mod tests {
    use tokio::io::{DuplexStream, duplex};

    use super::*;

    fn offer_working(tunnels: &Tunnels<DuplexStream>) {
        let (master, mut node) = duplex(16);
        tunnels.offer("n1", master);
        tokio::spawn(async move {
            if wait_for_use(&mut node).await.is_ok() {
                node.write_u8(42).await.unwrap();
            }
        });
    }

    #[tokio::test(start_paused = true)]
    async fn closed_connections_are_skipped_and_a_burst_waits_for_new_ones() {
        let tunnels = Tunnels::default();
        assert!(tunnels.open("n1").await.is_none());
        offer_working(&tunnels);
        tunnels.offer("n1", duplex(16).0);
        assert_eq!(tunnels.open("n1").await.unwrap().read_u8().await.unwrap(), 42);

        let (opened, ()) = tokio::join!(tunnels.open("n1"), async { offer_working(&tunnels) });
        assert_eq!(opened.unwrap().read_u8().await.unwrap(), 42);
    }

    #[tokio::test(start_paused = true)]
    async fn a_node_that_is_silent_or_opens_no_more_connections_is_forgotten() {
        let tunnels = Tunnels::default();
        let (master, _silent_node) = duplex(16);
        tunnels.offer("silent", master);
        tunnels.offer("gone", duplex(16).0);
        for node in ["silent", "gone"] {
            assert!(tunnels.open(node).await.is_none() && !tunnels.has_node(node), "{node}");
        }
    }
}
