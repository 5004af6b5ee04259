//! Finds out within about a second, and without the masters, which machines and zones this node no longer reaches.
//!
//! The node sends echo requests to a few machines of each zone (`machines.rs`, `echo.rs`). Their kernels answer, so an agent that is
//! busy or stopped is no lost machine. `observer.rs` draws the conclusions, and `steering.rs` turns them into the machines that
//! Services and DNS avoid. The leader gets a report of each change (`reporter.rs`).
//!
//! - **Invariant**: time passes in rounds of probes, and answers are read before a round ends. So a node that was paused or starved
//!   blames nobody for it.

mod crossing;
mod echo;
mod machines;
mod observer;
mod reporter;
mod steering;

use std::{io, net::SocketAddr, sync::Arc, time::Duration};

use futures::future::OptionFuture;
use k8s_openapi::api::core::v1::Node;
use kube::Client;
use tokio::{
    sync::watch,
    task::JoinSet,
    time::{sleep, timeout},
};
use trireme_controlloop::Informer;
use trireme_primitives::clock::Clock;
use trireme_transport::tcp::TcpConnection;

pub use self::{
    crossing::{crossing_counters, remove_crossing_rules},
    echo::Echoes,
    reporter::write_report,
};
use self::{echo::EchoSocket, machines::Machines, observer::Observer, reporter::Testimony, steering::Steering};
use crate::avoided::Avoided;

/// The time from one round of probes to the next.
const ROUND: Duration = Duration::from_millis(200);
const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(2);
const RETRY_PAUSE: Duration = Duration::from_secs(30);

pub struct ReachabilityConfig {
    pub node_name: String,
    /// Whether the nodes reach each other over IPv4.
    pub is_ipv4: bool,
    /// A node with simulated pods is a witness like any other, but changes nothing in its kernel.
    pub is_hollow: bool,
}

/// Probes, publishes the machines to avoid, and reports to the masters. Runs until it is dropped.
pub async fn run(
    config: ReachabilityConfig,
    echoes: &dyn Echoes,
    nodes: Arc<Informer<Node>>,
    client: Client,
    clock: Arc<dyn Clock>,
    avoided: watch::Sender<Arc<Avoided>>,
) {
    let (found, machines) = watch::channel(Arc::default());
    let (testify, testimony) = watch::channel(None);
    let counting = OptionFuture::from((!config.is_hollow).then(|| crossing::keep_counting(machines.clone())));
    tokio::join!(
        machines::follow(nodes, &config.node_name, config.is_ipv4, found),
        counting,
        probe(&config, echoes, machines, avoided, testify),
        reporter::report(client, &config.node_name, clock, testimony),
    );
}

async fn probe(
    config: &ReachabilityConfig,
    echoes: &dyn Echoes,
    mut machines: watch::Receiver<Arc<Machines>>,
    avoided: watch::Sender<Arc<Avoided>>,
    testimony: watch::Sender<Option<Testimony>>,
) {
    let mut observer = Observer::default();
    let mut steering = Steering::default();
    let mut handshakes: JoinSet<Option<SocketAddr>> = JoinSet::new();
    loop {
        let known = machines.borrow_and_update().clone();
        for address in echoes.take_answers() {
            observer.hear_echo(address);
        }
        while let Some(ended) = handshakes.try_join_next() {
            if let Ok(Some(address)) = ended {
                observer.hear_handshake(address.ip());
            }
        }
        let round = observer.next_round(&known);
        for address in round.echoes {
            echoes.send(address);
        }
        for address in round.handshakes {
            handshakes.spawn(shake_hands(address));
        }
        let view = observer.view(&known);
        if let Some(changed) = steering.next_round(&view, &known) {
            log(&changed);
            avoided.send_replace(Arc::new(changed));
        }
        let current = known.has_targets().then(|| Testimony::of(view, &known, config.is_hollow));
        testimony.send_if_modified(|last| std::mem::replace(last, current.clone()) != current);
        if known.has_targets() {
            sleep(ROUND).await;
        } else if machines.changed().await.is_err() {
            return;
        }
    }
}

/// Opens a raw socket, and retries until that works. `token` is a random number, by which the socket knows the answers to its probes.
pub async fn open_socket(is_ipv4: bool, token: u32) -> impl Echoes {
    loop {
        match EchoSocket::open(is_ipv4, token) {
            Ok(socket) => return socket,
            Err(error) => tracing::warn!(%error, "failed to open a socket for probes, which needs CAP_NET_RAW; retrying"),
        }
        sleep(RETRY_PAUSE).await;
    }
}

/// Returns the address if its machine is there. A refusal shows that as well as a connection does.
async fn shake_hands(address: SocketAddr) -> Option<SocketAddr> {
    match timeout(HANDSHAKE_TIMEOUT, TcpConnection::connect(address)).await.ok()? {
        Ok(_) => Some(address),
        Err(error) => (error.kind() == io::ErrorKind::ConnectionRefused).then_some(address),
    }
}

fn log(avoided: &Avoided) {
    let silent = avoided.silent.names.len();
    let returning = avoided.returning.names.len();
    match avoided.silent.names.first() {
        Some(first) => tracing::warn!(silent, first, returning, "machines do not answer; new connections avoid them"),
        None => tracing::info!(returning, "all machines are responding again"),
    }
}
