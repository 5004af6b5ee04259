//! The TCP balancer in front of the masters. The kubeconfig's default context uses it.
//!
//! It forwards bytes, so TLS is between the client and the master. New connections go to the masters with the best [`Health`].
//! The connections to a master that has failed are closed, so that clients reconnect and reach another master. Those to a slow
//! master stay open, because reconnecting clients would add to the load. So do all connections while no master is ready.

use std::{net::SocketAddr, sync::Arc, time::Duration};

use anyhow::{Context, Result};
use rustls::ClientConfig;
use tokio::{
    io::copy_bidirectional,
    net::{TcpListener, TcpStream},
    sync::watch,
    time::{sleep, timeout},
};
use tokio_util::{
    sync::{CancellationToken, DropGuard},
    task::TaskTracker,
};
use tracing::{debug, info};
use trireme_transport::tcp::TcpConnection;

use crate::master_health::{Health, PROBE_INTERVAL, probe};

const CONNECT_TIMEOUT: Duration = Duration::from_millis(500);
/// How long a connection waits if all masters have failed. At the start, none has been probed yet.
const LIVE_MASTER_TIMEOUT: Duration = Duration::from_secs(5);

/// One master, and the task that probes it.
#[derive(Clone)]
struct Backend {
    target: MasterEndpoint,
    /// Stops the probing when the master is removed. That also closes the connections to the master.
    _probing: Arc<DropGuard>,
}

/// The address of a master, and its health.
#[derive(Clone)]
struct MasterEndpoint {
    address: SocketAddr,
    /// The sender is dropped when the master is removed.
    health: watch::Receiver<Health>,
}

impl MasterEndpoint {
    fn health(&self) -> Health {
        *self.health.borrow()
    }
}

/// Forwards connections until `shutdown`. Follows the changes of `masters`.
pub async fn serve(
    listener: TcpListener,
    masters: watch::Receiver<Vec<SocketAddr>>,
    tls: Arc<ClientConfig>,
    shutdown: CancellationToken,
) -> Result<()> {
    serve_until_idle(listener, masters, tls, Duration::MAX, shutdown).await
}

/// As [`serve`], but also ends when it has no connection, and got no new one for the time of `idle_limit`.
///
/// Each master has a task that probes its health. New connections start at the masters round robin, and forwarding prefers a
/// healthy one. Returns after all probes and connections have ended.
pub async fn serve_until_idle(
    listener: TcpListener,
    mut masters: watch::Receiver<Vec<SocketAddr>>,
    tls: Arc<ClientConfig>,
    idle_limit: Duration,
    shutdown: CancellationToken,
) -> Result<()> {
    let connections = TaskTracker::new();
    let address = listener.local_addr().context("the balancer's listener has no address")?;
    let tasks = TaskTracker::new();
    let mut backends: Vec<Backend> = Vec::new();
    let targets = watch::Sender::new(Vec::new());
    let mut next = 0;
    masters.mark_changed();
    loop {
        let accepted = tokio::select! {
            accepted = listener.accept() => accepted,
            Ok(()) = masters.changed() => {
                let addresses = masters.borrow_and_update().clone();
                info!(%address, masters = addresses.len(), "balancer has new masters");
                backends = update_backends(backends, &addresses, |address| {
                    let (sender, health) = watch::channel(Health::Failed);
                    let probing = shutdown.child_token();
                    tasks.spawn(probing.clone().run_until_cancelled_owned(probe(address, tls.clone(), sender)));
                    Backend { target: MasterEndpoint { address, health }, _probing: Arc::new(probing.drop_guard()) }
                });
                targets.send_replace(backends.iter().map(|backend| backend.target.clone()).collect());
                continue;
            }
            () = sleep(idle_limit) => if connections.is_empty() { break } else { continue },
            () = shutdown.cancelled() => break,
        };
        match accepted {
            Ok((client, _)) => {
                next = (next + 1) % backends.len().max(1);
                tasks.spawn(connections.track_future(forward(client, targets.subscribe(), next, shutdown.clone())));
            }
            Err(error) => {
                debug!(%error, "failed to accept a connection; retrying");
                sleep(Duration::from_millis(50)).await;
            }
        }
    }
    drop(backends);
    tasks.close();
    tasks.wait().await;
    Ok(())
}

/// The backends for `addresses`. Keeps those that exist and creates the others.
fn update_backends(known: Vec<Backend>, addresses: &[SocketAddr], create: impl Fn(SocketAddr) -> Backend) -> Vec<Backend> {
    let existing = |address: &SocketAddr| known.iter().find(|backend| backend.target.address == *address).cloned();
    addresses.iter().map(|address| existing(address).unwrap_or_else(|| create(*address))).collect()
}

/// Connects a client to the first master that accepts the connection: the healthiest first, starting at `first`.
async fn forward(client: TcpStream, targets: watch::Receiver<Vec<MasterEndpoint>>, first: usize, shutdown: CancellationToken) {
    let mut candidates = targets.borrow().clone();
    if candidates.len() > 1 {
        let any_is_live = futures::future::select_all(candidates.iter().map(|target| {
            let mut health = target.health.clone();
            Box::pin(async move { health.wait_for(|health| *health != Health::Failed).await.is_ok() })
        }));
        tokio::select! {
            _ = timeout(LIVE_MASTER_TIMEOUT, any_is_live) => {}
            () = shutdown.cancelled() => return,
        }
        let start = first % candidates.len();
        candidates.rotate_left(start);
        candidates.sort_by_cached_key(MasterEndpoint::health);
    }
    for target in candidates {
        let Ok(Ok(mut master)) = timeout(CONNECT_TIMEOUT, TcpConnection::connect(target.address)).await else { continue };
        let mut client = TcpConnection::new(client);
        tokio::select! {
            ended = copy_bidirectional(&mut client, &mut master) => debug!(?ended, "connection ended"),
            () = wait_for_better(target.health, &targets) => debug!(master = %target.address, "closed a connection to a failed master"),
            () = shutdown.cancelled() => {}
        }
        return;
    }
    debug!("closed a connection because no master accepts it");
}

/// Returns when a master is removed, or when it has failed and another one is ready.
async fn wait_for_better(mut health: watch::Receiver<Health>, targets: &watch::Receiver<Vec<MasterEndpoint>>) {
    while health.wait_for(|health| *health == Health::Failed).await.is_ok() && health.has_changed().is_ok() {
        let is_any_ready = targets.borrow().iter().any(|target| target.health() == Health::Ready);
        if is_any_ready && *health.borrow() == Health::Failed {
            return;
        }
        sleep(PROBE_INTERVAL).await;
    }
}

#[cfg(test)]
mod tests {
    use std::net::Ipv4Addr;

    use tokio::io::{AsyncReadExt, AsyncWriteExt};

    use super::*;

    async fn echo_server(mark: u8) -> SocketAddr {
        let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).await.unwrap();
        let address = listener.local_addr().unwrap();
        tokio::spawn(async move {
            while let Ok((mut stream, _)) = listener.accept().await {
                tokio::spawn(async move {
                    stream.write_all(&[mark]).await.unwrap();
                    let mut rest = Vec::new();
                    let _peer_gone = stream.read_to_end(&mut rest).await;
                });
            }
        });
        address
    }

    fn backend(address: SocketAddr, health: Health) -> (MasterEndpoint, watch::Sender<Health>) {
        let (sender, receiver) = watch::channel(health);
        (MasterEndpoint { address, health: receiver }, sender)
    }

    async fn pair() -> (TcpStream, TcpStream) {
        let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).await.unwrap();
        let near = TcpStream::connect(listener.local_addr().unwrap()).await.unwrap();
        let (far, _) = listener.accept().await.unwrap();
        (near, far)
    }

    #[tokio::test]
    async fn a_connection_skips_dead_masters_and_closes_only_when_another_is_better() {
        let (dead, dead_sender) = backend(echo_server(1).await, Health::Failed);
        let (live, live_sender) = backend(echo_server(2).await, Health::Ready);
        let (mut near, far) = pair().await;
        let (_masters, targets) = watch::channel(vec![dead, live]);
        let forwarding = tokio::spawn(forward(far, targets, 0, CancellationToken::new()));
        assert_eq!(near.read_u8().await.unwrap(), 2);
        live_sender.send(Health::Failed).unwrap();
        assert!(timeout(PROBE_INTERVAL, near.read(&mut [0])).await.is_err(), "the connection was closed");
        dead_sender.send(Health::Ready).unwrap();
        assert_eq!(near.read(&mut [0]).await.unwrap(), 0);
        forwarding.await.unwrap();
    }

    #[tokio::test]
    async fn a_slow_master_keeps_its_connections_and_gets_no_new_ones() {
        let (first, first_sender) = backend(echo_server(1).await, Health::Ready);
        let (second, _second_sender) = backend(echo_server(2).await, Health::Ready);
        let (_masters, targets) = watch::channel(vec![first, second]);
        let (mut old, far) = pair().await;
        tokio::spawn(forward(far, targets.clone(), 0, CancellationToken::new()));
        assert_eq!(old.read_u8().await.unwrap(), 1);
        first_sender.send(Health::Slow).unwrap();
        let (mut new, far) = pair().await;
        tokio::spawn(forward(far, targets, 0, CancellationToken::new()));
        assert_eq!(new.read_u8().await.unwrap(), 2);
        assert!(timeout(PROBE_INTERVAL, old.read(&mut [0])).await.is_err(), "the connection was closed");
    }

    #[tokio::test]
    async fn the_only_master_gets_connections_until_it_is_removed() {
        let (slow, sender) = backend(echo_server(1).await, Health::Failed);
        let (mut near, far) = pair().await;
        let (_masters, targets) = watch::channel(vec![slow]);
        tokio::spawn(forward(far, targets, 0, CancellationToken::new()));
        assert_eq!(near.read_u8().await.unwrap(), 1);
        drop(sender);
        assert_eq!(near.read(&mut [0]).await.unwrap(), 0);
    }

    #[tokio::test]
    async fn changes_of_the_masters_do_not_affect_those_that_stay() {
        let address = |port| SocketAddr::from((Ipv4Addr::LOCALHOST, port));
        let created = parking_lot::Mutex::new(Vec::new());
        let create = |address| {
            let (_, health) = watch::channel(Health::Ready);
            let probing = CancellationToken::new();
            created.lock().push((address, probing.clone()));
            Backend { target: MasterEndpoint { address, health }, _probing: Arc::new(probing.drop_guard()) }
        };
        let backends = update_backends(Vec::new(), &[address(1), address(2)], create);
        let backends = update_backends(backends, &[address(2), address(3)], create);
        let is_ended = |(address, probing): &(SocketAddr, CancellationToken)| (address.port(), probing.is_cancelled());
        assert_eq!(created.lock().iter().map(is_ended).collect::<Vec<_>>(), [(1, true), (2, false), (3, false)]);
        assert_eq!(backends.iter().map(|backend| backend.target.address.port()).collect::<Vec<_>>(), [2, 3]);
    }
}
