//! The sockets that listen. A newer proxy can open the same ports while this one still has them.

use std::{
    collections::{BTreeMap, BTreeSet},
    io,
    net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr},
    sync::Arc,
    time::Duration,
};

use socket2::{Domain, Socket, Type};
use tokio::{net::TcpListener, time::sleep};
use tokio_util::task::AbortOnDropHandle;
use trireme_gateway_rules::table::{Item, Port};

use super::{connection, context::ProxyContext};
use crate::{messages::Update, routes::Router};

/// The kernel lowers it to `net.core.somaxconn`.
const BACKLOG: i32 = 65_535;
/// After `accept` has failed, which it does while there are no descriptors.
const ACCEPT_RETRY_DELAY: Duration = Duration::from_millis(100);

#[derive(Default)]
pub struct Sockets {
    /// By address. Each has the internal port that its connections belong to.
    open: BTreeMap<(SocketAddr, u16), AbortOnDropHandle<()>>,
    pub reserved: Reserved,
}

/// Sockets that are bound before the proxy gives up root, and do not listen yet.
///
/// The kernel shares a port only between sockets that one user has created. An older proxy has root's sockets for the ports that
/// it started with, and its own for later ones. Here the latter cannot be bound, and the first update opens them.
#[derive(Default)]
pub struct Reserved(BTreeMap<SocketAddr, Socket>);

impl Reserved {
    pub fn bind(first: &Update) -> Reserved {
        let mut wanted = BTreeSet::new();
        for item in first.shards.values().flatten().flat_map(|items| items.iter()) {
            if let Item::Listener(listener) = item {
                wanted.extend(addresses_of(&listener.port, &first.settings.addresses));
            }
        }
        Reserved(wanted.into_iter().filter_map(|address| Some((address, bind(address).ok()?))).collect())
    }
}

impl Sockets {
    /// Opens and closes sockets. Returns what could not be opened, and why.
    pub fn update(&mut self, context: &Arc<ProxyContext>, router: &Router, addresses: &[IpAddr]) -> Vec<String> {
        let mut wanted = BTreeMap::new();
        for port in router.ports.values().map(|listener| &listener.port) {
            wanted.extend(addresses_of(port, addresses).map(|address| ((address, port.internal), port)));
        }
        self.open.retain(|key, _| wanted.contains_key(key));
        let Reserved(mut reserved) = std::mem::take(&mut self.reserved);
        let mut failures = Vec::new();
        for (key @ (address, internal), port) in wanted {
            if self.open.contains_key(&key) {
                continue;
            }
            match reserved.remove(&address).map_or_else(|| bind(address), Ok).and_then(listen) {
                Ok(socket) => {
                    self.open.insert(key, AbortOnDropHandle::new(tokio::spawn(accept(context.clone(), socket, internal))));
                }
                Err(error) => failures.push(format!("cannot open port {} for {}: {error}", address.port(), port.front)),
            }
        }
        failures
    }
}

fn addresses_of(port: &Port, own: &[IpAddr]) -> impl Iterator<Item = SocketAddr> {
    let on_host = port.is_on_host.then(|| SocketAddr::new(Ipv6Addr::UNSPECIFIED.into(), port.public));
    own.iter().map(|address| SocketAddr::new(*address, port.internal)).chain(on_host)
}

/// The unspecified address of IPv6 stands for all addresses of both versions.
fn bind(mut address: SocketAddr) -> io::Result<Socket> {
    let mut socket = Socket::new(Domain::for_address(address), Type::STREAM, None);
    if socket.is_err() && address.ip().is_unspecified() {
        address.set_ip(Ipv4Addr::UNSPECIFIED.into());
        socket = Socket::new(Domain::IPV4, Type::STREAM, None);
    }
    let socket = socket?;
    if address.is_ipv6() {
        socket.set_only_v6(false)?;
    }
    socket.set_reuse_address(true)?;
    socket.set_reuse_port(true)?;
    socket.set_nonblocking(true)?;
    socket.bind(&address.into())?;
    Ok(socket)
}

fn listen(socket: Socket) -> io::Result<TcpListener> {
    socket.listen(BACKLOG)?;
    TcpListener::from_std(socket.into())
}

async fn accept(context: Arc<ProxyContext>, socket: TcpListener, internal_port: u16) {
    loop {
        let Ok((stream, address)) = socket.accept().await else {
            sleep(ACCEPT_RETRY_DELAY).await;
            continue;
        };
        let Ok(permit) = context.free_connections.clone().acquire_owned().await else { return };
        let Some(listener) = context.router().ports.get(&internal_port).cloned() else { continue };
        let address = SocketAddr::new(address.ip().to_canonical(), address.port());
        let own = context.clone();
        context.tasks.spawn(async move {
            own.metrics.connections.inc();
            if let Err(error) = connection::serve(own.clone(), stream, address, listener).await {
                tracing::debug!(%address, %error, "a connection has ended before its first request");
            }
            own.metrics.connections.dec();
            drop(permit);
        });
    }
}
