//! Makes a resolver on this machine's loopback interface, such as systemd-resolved's stub or dnsmasq, answer at the same address
//! in a node. Nodes read the machine's `/etc/resolv.conf`, but have a loopback interface of their own.

use std::{
    io,
    net::{IpAddr, SocketAddr},
    path::PathBuf,
    sync::Arc,
    time::Duration,
};

use anyhow::Result;
use tokio::{
    io::copy_bidirectional,
    net::{TcpListener, TcpStream, UdpSocket},
    task::JoinSet,
    time::{sleep, timeout},
};
use tracing::debug;

use crate::namespaces;

const DNS_PORT: u16 = 53;
const MAX_MESSAGE_BYTES: usize = 65_535;
/// For each node and protocol. Further queries are dropped, and their clients repeat them.
const MAX_OPEN_QUERIES: usize = 128;
const QUERY_TIMEOUT: Duration = Duration::from_secs(10);
const CONNECTION_TIMEOUT: Duration = Duration::from_secs(30);
const ERROR_PAUSE: Duration = Duration::from_millis(50);

/// Listens in a node, and asks on the machine.
pub(crate) struct Relay {
    resolver: SocketAddr,
    datagrams: Arc<UdpSocket>,
    connections: TcpListener,
}

impl Relay {
    pub async fn listen(namespace: PathBuf, resolver: IpAddr) -> Result<Relay> {
        let resolver = SocketAddr::new(resolver, DNS_PORT);
        let bind = move || io::Result::Ok((std::net::UdpSocket::bind(resolver)?, std::net::TcpListener::bind(resolver)?));
        let (datagrams, connections) = namespaces::run_in(namespace, bind).await??;
        datagrams.set_nonblocking(true)?;
        connections.set_nonblocking(true)?;
        Ok(Relay {
            resolver,
            datagrams: UdpSocket::from_std(datagrams)?.into(),
            connections: TcpListener::from_std(connections)?,
        })
    }

    /// Serves until it is dropped.
    pub async fn serve(self) {
        let mut queries = JoinSet::new();
        let mut clients = JoinSet::new();
        let mut buffer = vec![0; MAX_MESSAGE_BYTES];
        loop {
            let received = tokio::select! {
                received = self.datagrams.recv_from(&mut buffer) => received.map(|(length, client)| {
                    let relaying = relay_query(self.datagrams.clone(), self.resolver, buffer[..length].to_vec(), client);
                    start(&mut queries, QUERY_TIMEOUT, relaying);
                }),
                accepted = self.connections.accept() => accepted.map(|(client, _)| {
                    start(&mut clients, CONNECTION_TIMEOUT, relay_connection(client, self.resolver));
                }),
            };
            if let Err(error) = received {
                debug!(%error, "failed to receive a node's query; retrying");
                sleep(ERROR_PAUSE).await;
            }
        }
    }
}

fn start(open: &mut JoinSet<()>, limit: Duration, relaying: impl Future<Output = io::Result<()>> + Send + 'static) {
    while open.try_join_next().is_some() {}
    if open.len() < MAX_OPEN_QUERIES {
        open.spawn(async move {
            if let Err(error) = timeout(limit, relaying).await.unwrap_or_else(|elapsed| Err(elapsed.into())) {
                debug!(%error, "failed to relay a node's query to this machine's resolver");
            }
        });
    }
}

async fn relay_query(listener: Arc<UdpSocket>, resolver: SocketAddr, query: Vec<u8>, client: SocketAddr) -> io::Result<()> {
    let socket = UdpSocket::bind((resolver.ip(), 0)).await?;
    socket.connect(resolver).await?;
    socket.send(&query).await?;
    let mut response = Vec::with_capacity(MAX_MESSAGE_BYTES);
    socket.recv_buf(&mut response).await?;
    listener.send_to(&response, client).await.map(drop)
}

async fn relay_connection(mut client: TcpStream, resolver: SocketAddr) -> io::Result<()> {
    copy_bidirectional(&mut client, &mut TcpStream::connect(resolver).await?).await.map(drop)
}
