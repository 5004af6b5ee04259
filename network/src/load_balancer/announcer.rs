//! Carries out what the claims of this node decide.

use std::{
    collections::{BTreeMap, BTreeSet},
    net::IpAddr,
    sync::Arc,
    time::Duration,
};

use k8s_openapi::api::{
    core::v1::{Node, Service},
    discovery::v1::EndpointSlice,
};
use tokio::{
    sync::{Notify, watch},
    time::{Instant, MissedTickBehavior, interval, sleep},
};
use tokio_util::sync::CancellationToken;
use tracing::{info, warn};
use trireme_containers::network::NetworkError;
use trireme_controlloop::{Informer, Informers};
use trireme_primitives::ip_cidr::IpCidr;

use super::{
    arp::MacAddress,
    candidates::{Cluster, is_node_relevant, is_service_relevant, is_slice_relevant},
    claim::{Action, Candidacy, Claim, TICK},
    interface::{Interface, protect_node},
    link::{KernelLink, Link},
    neighbours::Holder,
};
use crate::{addresses, avoided::AvoidedReceiver, netlink::Netlink};

const RETRY_PAUSE: Duration = Duration::from_secs(2);
/// How long an address or rule that another program has removed may be missing.
const REPAIR_INTERVAL: Duration = Duration::from_secs(5);
/// How long to collect changes before the nodes are ranked again.
const BATCH_INTERVAL: Duration = Duration::from_millis(100);

/// This node's candidacy for each address; `None` until the cluster's objects are known.
type Ranks = Option<BTreeMap<IpAddr, Candidacy>>;

/// The value of [`HARDWARE_ADDRESS`](super::HARDWARE_ADDRESS) for the node with the address `own`. `None` if it cannot answer for
/// addresses; [`announce`] logs why.
pub async fn hardware_address(own: IpAddr) -> Option<MacAddress> {
    Interface::with_address(own).await.ok().map(|interface| interface.mac)
}

/// Answers for addresses of Services as the cluster's objects say, until `shutdown`. Works on while no master answers.
pub async fn follow_services(
    informers: Informers,
    node: String,
    own: IpAddr,
    avoided: AvoidedReceiver,
    shutdown: CancellationToken,
) {
    if own.is_loopback() {
        // All nodes of the cluster are processes on this machine, and nobody else can reach them.
        return;
    }
    let (sender, ranks) = watch::channel(None);
    let ranking = async {
        let Some(subnet) = subnet_of(own, &shutdown).await else { return };
        rank_nodes(&informers, &node, subnet, avoided, &sender).await;
    };
    tokio::select! {
        () = ranking => {}
        () = announce(own, ranks, shutdown.clone()) => {}
    }
}

/// As [`follow_services`], on a link that the caller provides. Runs until it is dropped.
///
/// # Errors
/// When the link fails.
pub async fn follow_services_on(
    link: &dyn Link,
    subnet: IpCidr,
    informers: &Informers,
    node: &str,
    avoided: AvoidedReceiver,
) -> Result<(), NetworkError> {
    let (sender, mut ranks) = watch::channel(None);
    let mut announcer = Announcer::new(link);
    tokio::select! {
        () = rank_nodes(informers, node, subnet, avoided, &sender) => Ok(()),
        ended = announcer.run(&mut ranks) => ended,
    }
}

async fn subnet_of(own: IpAddr, shutdown: &CancellationToken) -> Option<IpCidr> {
    loop {
        match Interface::with_address(own).await {
            Ok(interface) => return Some(interface.subnet),
            // `announce` logs the reason.
            Err(_) => shutdown.run_until_cancelled(sleep(RETRY_PAUSE)).await?,
        }
    }
}

/// Ranks the nodes after each change.
async fn rank_nodes(
    informers: &Informers,
    node: &str,
    subnet: IpCidr,
    mut avoided: AvoidedReceiver,
    ranks: &watch::Sender<Ranks>,
) {
    let services: Arc<Informer<Service>> = informers.get();
    let slices: Arc<Informer<EndpointSlice>> = informers.get();
    let nodes: Arc<Informer<Node>> = informers.get();
    let changed = Arc::new(Notify::new());
    let on_service = changed.clone();
    let on_slice = changed.clone();
    let on_node = changed.clone();
    let known = Arc::downgrade(&services);
    services.on_change(move |change| notify_if(is_service_relevant(change), &on_service));
    slices.on_change(move |change| {
        notify_if(known.upgrade().is_some_and(|services| is_slice_relevant(change, &services)), &on_slice);
    });
    nodes.on_change(move |change| notify_if(is_node_relevant(change), &on_node));
    tokio::join!(services.synced(), slices.synced(), nodes.synced());
    loop {
        let current = avoided.borrow_and_update().clone();
        let evacuated_zone = current.evacuated_zone.clone();
        let cluster = Cluster { services: services.list(), slices: slices.list(), nodes: nodes.list(), evacuated_zone };
        let mut candidacies = cluster.candidacies(node, subnet);
        for candidacy in candidacies.values_mut() {
            candidacy.is_away |= current.is_away;
            candidacy.is_returning = current.is_returning;
        }
        let ranked = Some(candidacies);
        ranks.send_if_modified(|ranks| {
            let is_new = *ranks != ranked;
            *ranks = ranked;
            is_new
        });
        tokio::select! {
            () = changed.notified() => {}
            Ok(()) = avoided.changed() => {}
        }
        sleep(BATCH_INTERVAL).await;
    }
}

/// Answers for the addresses in `ranks` when it is this node's turn, until `shutdown`. `own` is the node's address. The addresses
/// stay on the interface afterwards, so that a restart interrupts nothing.
pub async fn announce(own: IpAddr, mut ranks: watch::Receiver<Ranks>, shutdown: CancellationToken) {
    let mut last_failure = String::new();
    loop {
        let announcing = async {
            let link = KernelLink::open(own).await?;
            Announcer::new(&link).run(&mut ranks).await
        };
        tokio::select! {
            () = shutdown.cancelled() => return,
            ended = announcing => match ended {
                Ok(()) => return,
                Err(error) if error.to_string() == last_failure => {}
                Err(error) => {
                    warn!(%error, "failed to announce load balancer addresses; retrying");
                    last_failure = error.to_string();
                }
            }
        }
        if shutdown.run_until_cancelled(sleep(RETRY_PAUSE)).await.is_none() {
            return;
        }
    }
}

/// Removes all addresses of Services from this node. Others take them over.
///
/// # Errors
/// When the kernel refuses it.
pub async fn withdraw_all(own: IpAddr) -> Result<(), NetworkError> {
    if own.is_loopback() {
        return Ok(());
    }
    let netlink = Netlink::open()?;
    // The interface may be gone, for example after the machine of a local cluster has restarted.
    for found in addresses::of_node(&netlink.handle).await?.iter().filter(|found| found.address == own) {
        addresses::remove_for_services(&netlink.handle, found.interface, |_| true).await?;
    }
    protect_node(&BTreeSet::new()).await.map(drop)
}

struct Announcer<'a> {
    link: &'a dyn Link,
    claims: BTreeMap<IpAddr, Claim>,
    /// The addresses that [`Link::protect`] knows.
    protected: Option<BTreeSet<IpAddr>>,
    started: Instant,
}

impl<'a> Announcer<'a> {
    fn new(link: &'a dyn Link) -> Self {
        Self { link, claims: BTreeMap::new(), protected: None, started: Instant::now() }
    }

    /// Runs until `ranks` is closed.
    async fn run(&mut self, ranks: &mut watch::Receiver<Ranks>) -> Result<(), NetworkError> {
        // Inside the `if let`, the borrow would last until the end of the block, and would block the sender.
        let known = ranks.borrow_and_update().clone();
        if let Some(known) = known {
            self.set_ranks(&known).await?;
        }
        let mut ticks = interval(TICK);
        ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        let mut repairs = interval(REPAIR_INTERVAL);
        repairs.set_missed_tick_behavior(MissedTickBehavior::Delay);
        loop {
            tokio::select! {
                changed = ranks.changed() => {
                    if changed.is_err() {
                        return Ok(());
                    }
                    let known = ranks.borrow_and_update().clone();
                    if let Some(known) = known {
                        self.set_ranks(&known).await?;
                    }
                }
                received = self.link.receive() => {
                    if let Some(holder) = received? {
                        self.hear(holder).await?;
                    }
                }
                _ = ticks.tick() => self.tick().await?,
                _ = repairs.tick() => self.repair().await?,
            }
        }
    }

    async fn set_ranks(&mut self, ranks: &BTreeMap<IpAddr, Candidacy>) -> Result<(), NetworkError> {
        let held = self.link.addresses().await?;
        for address in held.iter().filter(|address| !ranks.contains_key(address)) {
            self.give_up(*address).await?;
        }
        self.claims.retain(|address, _| ranks.contains_key(address));
        for (address, candidacy) in ranks {
            let own = self.link.hardware_address();
            let now = self.started.elapsed();
            let claim = self.claims.entry(*address).or_insert_with(|| {
                if held.contains(address) {
                    Claim::resumed(own, candidacy.clone(), now)
                } else {
                    Claim::new(own, candidacy.clone())
                }
            });
            claim.set_candidacy(candidacy.clone());
        }
        // The rules contain every address that this node may ever take, so that taking one needs no other program.
        let addresses: BTreeSet<IpAddr> = ranks.keys().copied().collect();
        if self.protected.as_ref() != Some(&addresses) {
            self.link.protect(&addresses).await?;
            self.protected = Some(addresses);
        }
        Ok(())
    }

    /// Restores what other programs have removed: addresses, for example when systemd-networkd starts, and rules, when a firewall
    /// does.
    async fn repair(&self) -> Result<(), NetworkError> {
        let present = self.link.addresses().await?;
        for (address, _) in self.claims.iter().filter(|(address, claim)| claim.is_holding() && !present.contains(address)) {
            self.link.add(*address).await?;
        }
        match &self.protected {
            Some(addresses) if !addresses.is_empty() && !self.link.is_protected().await => self.link.protect(addresses).await,
            _ => Ok(()),
        }
    }

    async fn hear(&mut self, (from, address): Holder) -> Result<(), NetworkError> {
        if from == self.link.hardware_address() {
            return Ok(());
        }
        let now = self.started.elapsed();
        let actions = self.claims.get_mut(&address).map(|claim| claim.hear(from, now)).unwrap_or_default();
        self.act(address, actions).await
    }

    async fn tick(&mut self) -> Result<(), NetworkError> {
        // If this process was paused, the responses to its probes wait in the socket.
        for holder in self.link.receive_waiting() {
            self.hear(holder).await?;
        }
        let now = self.started.elapsed();
        let actions: Vec<_> = self.claims.iter_mut().map(|(address, claim)| (*address, claim.tick(now))).collect();
        for (address, actions) in actions {
            self.act(address, actions).await?;
        }
        Ok(())
    }

    async fn act(&mut self, address: IpAddr, actions: Vec<Action>) -> Result<(), NetworkError> {
        for action in actions {
            match action {
                Action::Probe(holder) => self.link.probe(address, holder),
                Action::Announce => self.link.announce(address),
                Action::Take => {
                    self.link.add(address).await?;
                    info!(%address, "announcing a load balancer address");
                }
                Action::GiveUp => self.give_up(address).await?,
            }
        }
        Ok(())
    }

    async fn give_up(&self, address: IpAddr) -> Result<(), NetworkError> {
        self.link.remove(address).await?;
        info!(%address, "no longer announcing a load balancer address");
        Ok(())
    }
}

fn notify_if(is_relevant: bool, changed: &Notify) {
    if is_relevant {
        changed.notify_one();
    }
}
