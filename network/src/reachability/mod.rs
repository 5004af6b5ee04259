//! Finds out within about a second, and without the masters, which machines and zones this node no longer reaches.
//!
//! The node sends echo requests to a few machines of each zone (`machines.rs`, `echo.rs`). Their kernels answer, so an agent that
//! is busy or stopped is no lost machine. `observer.rs` draws the conclusions, and `steering.rs` turns them into the machines
//! that Services and DNS avoid. The leader gets a report of each change (`reporter.rs`), with the loss and the delay between
//! zones (`links.rs`).
//!
//! - **Invariant**: time passes in rounds of probes, and answers are read before a round ends. So a node that was paused or
//!   starved blames nobody for it.

mod crossing;
mod echo;
mod links;
mod machines;
mod observer;
mod pod_path;
mod reporter;
mod steering;

use std::{io, net::SocketAddr, sync::Arc, time::Duration};

use futures::future::OptionFuture;
use kube::Client;
use tokio::{
    sync::watch,
    task::JoinSet,
    time::{sleep, timeout},
};
use trireme_controlloop::{Informer, Informers, ObjectKey};
use trireme_placement::zones::{EVACUATION_NAME, Evacuation};
use trireme_primitives::clock::Clock;
use trireme_transport::tcp::TcpConnection;

pub use self::{
    crossing::{crossing_counters, remove_crossing_rules},
    echo::{Echo, EchoReply, Echoes},
    pod_path::unreachable_for_pods,
    reporter::write_report,
};
use self::{
    echo::EchoSocket,
    links::{OwnLinks, ReportedLinks},
    machines::Machines,
    observer::Observer,
    reporter::Testimony,
    steering::{Steering, Warnings},
};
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
    informers: &Informers,
    client: Client,
    clock: Arc<dyn Clock>,
    avoided: watch::Sender<Arc<Avoided>>,
) {
    let (found, machines) = watch::channel(Arc::default());
    let evacuations: Arc<Informer<Evacuation>> = informers.get();
    let (testify, testimony) = watch::channel(None);
    let counting = OptionFuture::from((!config.is_hollow).then(|| crossing::keep_counting(machines.clone())));
    tokio::join!(
        machines::follow(informers.get(), &config.node_name, config.is_ipv4, found),
        counting,
        probe(&config, echoes, machines, &evacuations, clock.as_ref(), avoided, testify),
        reporter::report(client, &config.node_name, clock.clone(), testimony),
    );
}

/// Probes other machines in rounds. Each round takes in the responses to the previous probes, sends new probes, and then
/// publishes the machines to avoid and what this node reports about its peers. Without targets, it waits until the machines
/// change.
async fn probe(
    config: &ReachabilityConfig,
    echoes: &dyn Echoes,
    mut machines: watch::Receiver<Arc<Machines>>,
    evacuations: &Informer<Evacuation>,
    clock: &dyn Clock,
    avoided: watch::Sender<Arc<Avoided>>,
    testimony: watch::Sender<Option<Testimony>>,
) {
    let mut observer = Observer::default();
    let mut steering = Steering::default();
    let mut own_links = OwnLinks::default();
    let mut reported_links = ReportedLinks::default();
    let mut handshakes: JoinSet<Option<SocketAddr>> = JoinSet::new();
    loop {
        let known = machines.borrow_and_update().clone();
        for response in echoes.take_responses() {
            observer.hear_echo(response);
        }
        while let Some(ended) = handshakes.try_join_next() {
            if let Ok(Some(address)) = ended {
                observer.hear_handshake(address.ip());
            }
        }
        let round = observer.next_round(&known);
        for (address, echo) in round.echoes {
            echoes.send(address, echo);
        }
        for address in round.handshakes {
            handshakes.spawn(try_connect(address));
        }
        let view = observer.view(&known);
        let evacuation = evacuations.get(&ObjectKey::new("", EVACUATION_NAME)).map(|evacuation| evacuation.spec.clone());
        let evacuation = evacuation.filter(|evacuation| known.has_targets() && evacuation.is_active(clock.now()));
        let links = observer.links(&known);
        let warnings = Warnings { evacuation, are_own_links_bad: own_links.are_bad(&links) };
        if let Some(changed) = steering.next_round(&view, warnings, &known) {
            log(&avoided.borrow(), &changed);
            avoided.send_replace(Arc::new(changed));
        }
        let links = reported_links.update(links);
        let current = known.has_targets().then(|| Testimony::from_view(view, links, &known, config.is_hollow));
        testimony.send_if_modified(|last| std::mem::replace(last, current.clone()) != current);
        if known.has_targets() {
            sleep(ROUND).await;
        } else if machines.changed().await.is_err() {
            return;
        }
    }
}

/// Opens a raw socket, and retries until that works. `token` is a random number, by which the socket knows the responses to its
/// probes.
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
async fn try_connect(address: SocketAddr) -> Option<SocketAddr> {
    match timeout(HANDSHAKE_TIMEOUT, TcpConnection::connect(address)).await.ok()? {
        Ok(_) => Some(address),
        Err(error) if error.kind() == io::ErrorKind::ConnectionRefused => Some(address),
        Err(_) => None,
    }
}

fn log(before: &Avoided, avoided: &Avoided) {
    match &avoided.evacuated_zone {
        zone if *zone == before.evacuated_zone => {}
        Some(zone) => tracing::warn!(zone, "a zone is evacuated"),
        None => tracing::info!("no zone is evacuated any longer"),
    }
    if avoided.keeps_to_own_zone && !before.keeps_to_own_zone {
        tracing::warn!("the links to the other zones are bad; new connections stay in this zone");
    }
    if avoided.silent == before.silent && avoided.returning == before.returning {
        return;
    }
    let silent = avoided.silent.names.len();
    let returning = avoided.returning.names.len();
    match avoided.silent.names.first() {
        Some(first) => tracing::warn!(silent, first, returning, "machines do not answer; new connections avoid them"),
        None => tracing::info!(returning, "all machines are responding again"),
    }
}
