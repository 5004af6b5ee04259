//! The cluster's DNS server, which runs on every node.
//!
//! It answers for the names of Services and pods from a copy of the cluster's objects ([`zone`], [`lookup`]), and forwards all
//! other questions to the servers of the node ([`forward`]). The copy is also on disk, so that the names work while no master
//! answers. [`handler`] decides for each query, [`udp`] and [`tcp`] have the sockets.

mod address;
#[cfg(test)]
mod answer_tests;
mod dispatch;
mod domain;
mod follow;
mod forward;
mod handler;
#[cfg(test)]
mod hostile_input_tests;
mod listen;
mod lookup;
mod packet_rules;
mod quota;
mod recent;
mod request;
mod service_records;
#[cfg(test)]
mod socket_tests;
mod source;
mod store;
mod tcp;
mod udp;
mod zone;

use std::{
    collections::BTreeMap,
    convert::Infallible,
    error::Error,
    io,
    net::{IpAddr, SocketAddr},
    path::{Path, PathBuf},
    sync::Arc,
    time::Duration,
};

use futures::future::{BoxFuture, join, join_all};
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;
use trireme_containers::network::NetworkError;
use trireme_controlloop::{Informers, retry::Retry};
use trireme_primitives::clock::Clock;
pub use trireme_primitives::dns_settings::{SERVICE_NAME, SERVICE_NAMESPACE};

use self::{
    address::{add_address, remove_addresses_except},
    domain::Domain,
    forward::Forwarder,
    handler::Handler,
    listen::Sockets,
    packet_rules::{PORT, set_packet_rules},
    zone::Zone,
};
use crate::avoided::{Avoided, AvoidedReceiver};

const DOMAIN: &str = "cluster.local";
/// How often this node gets its addresses and packet rules again, which other programs may delete: `ip address flush`, or a
/// firewall when it starts.
const REPAIR_INTERVAL: Duration = Duration::from_secs(30);

#[derive(Clone, Debug)]
pub struct DnsConfig {
    /// The domain of the cluster.
    pub domain: String,
    /// The node's own `resolv.conf`, with the servers for all other names.
    pub resolv_conf: PathBuf,
    /// The file that keeps the names of the cluster.
    pub state_file: PathBuf,
    /// For the IDs of queries and the order of answers.
    pub random_seed: [u8; 32],
    pub avoided: AvoidedReceiver,
}

impl DnsConfig {
    pub fn new(state_file: PathBuf, random_seed: [u8; 32]) -> DnsConfig {
        DnsConfig {
            domain: DOMAIN.to_owned(),
            resolv_conf: "/etc/resolv.conf".into(),
            state_file,
            random_seed,
            avoided: Avoided::never(),
        }
    }
}

type ZoneReceiver = watch::Receiver<Option<Arc<Zone>>>;

/// Serves the addresses of the Service `kube-system/kube-dns` on this node until `shutdown`.
pub fn serve_dns(
    config: DnsConfig,
    informers: &Informers,
    clock: Arc<dyn Clock>,
    shutdown: CancellationToken,
) -> BoxFuture<'_, ()> {
    Box::pin(follow_and_serve(config, informers, clock, shutdown))
}

async fn follow_and_serve(config: DnsConfig, informers: &Informers, clock: Arc<dyn Clock>, shutdown: CancellationToken) {
    let domain = match Domain::new(&config.domain) {
        Ok(domain) => domain,
        Err(error) => {
            return tracing::error!(config.domain, %error, "the cluster domain is invalid; cluster DNS is disabled");
        }
    };
    let (published, zone) = watch::channel(store::load(&config.state_file).map(Arc::new));
    let forwarder = Forwarder::new(config.random_seed);
    let order_seed = u64::from_le_bytes(config.random_seed[..8].try_into().unwrap_or_default());
    let handler = Arc::new(Handler::new(domain, zone.clone(), forwarder.clone(), order_seed));
    let work = async {
        tokio::join!(
            follow::follow(informers, config.avoided.clone(), clock, published),
            forwarder.follow_resolv_conf(&config.resolv_conf, || server_addresses(&zone)),
            follow_domain_servers(zone.clone(), &forwarder),
            serve_current_addresses(zone.clone(), handler),
        )
    };
    tokio::join!(shutdown.run_until_cancelled(work), store::keep_saved(config.state_file, zone.clone(), &shutdown));
}

/// Serves the names of a state file at one address, for measurements. Never returns, unless it cannot listen.
pub async fn serve_saved_names(state_file: &Path, address: SocketAddr) -> io::Result<Infallible> {
    let domain = Domain::new(DOMAIN).map_err(io::Error::other)?;
    let (_published, zone) = watch::channel(store::load(state_file).map(Arc::new));
    let handler = Handler::new(domain, zone, Forwarder::new([0; 32]), 0);
    Sockets::bind(address).await?.serve(Arc::new(handler)).await
}

fn server_addresses(zone: &ZoneReceiver) -> Vec<IpAddr> {
    zone.borrow().as_ref().map(|zone| zone.server_addresses().to_vec()).unwrap_or_default()
}

/// Tells the forwarder which domains have servers of their own.
async fn follow_domain_servers(mut zone: ZoneReceiver, forwarder: &Arc<Forwarder>) {
    let mut known = BTreeMap::new();
    loop {
        let mut wanted = zone.borrow_and_update().as_ref().map(|zone| zone.settings.forward.clone()).unwrap_or_default();
        let own = server_addresses(&zone);
        for servers in wanted.values_mut() {
            servers.retain(|server| !own.contains(&server.ip()));
        }
        if wanted != known {
            forwarder.set_domain_servers(&wanted);
            tokio::spawn(forwarder.clone().test_for_loops());
            known = wanted;
        }
        if zone.changed().await.is_err() {
            return;
        }
    }
}

/// Listens on the Service's addresses, and on the new ones when they change. Never returns.
async fn serve_current_addresses(mut zone: ZoneReceiver, handler: Arc<Handler>) {
    // Until then, the node keeps the addresses that it has.
    let _ = zone.wait_for(Option::is_some).await;
    loop {
        let addresses = server_addresses(&zone);
        let has_changed = |zone: &Option<Arc<Zone>>| zone.as_ref().is_some_and(|zone| zone.server_addresses() != addresses);
        let serving = join_all(addresses.iter().map(|address| serve_address(*address, &handler)));
        tokio::select! {
            _ = join(keep_prepared(&addresses, REPAIR_INTERVAL), serving) => {}
            Ok(_) = zone.wait_for(has_changed) => {}
        }
    }
}

/// Prepares this node now and after each interval. Never returns.
async fn keep_prepared(addresses: &[IpAddr], interval: Duration) {
    let mut last_error = None;
    loop {
        let error = prepare_node(addresses).await.err().map(|error| error.to_string());
        if error != last_error
            && let Some(error) = &error
        {
            tracing::warn!(error, "failed to prepare this node for the cluster's DNS; retrying");
        }
        last_error = error;
        tokio::time::sleep(interval).await;
    }
}

/// Removes what an earlier server with other addresses has left on this node. Without any address, another program can serve the
/// Service.
///
/// # Errors
/// If the kernel refuses that.
pub async fn prepare_node(addresses: &[IpAddr]) -> Result<(), NetworkError> {
    let rules = set_packet_rules(addresses).await;
    remove_addresses_except(addresses).await.and(rules)
}

/// Listens on one address, which this node gets if it does not have it. Never returns.
async fn serve_address(address: IpAddr, handler: &Arc<Handler>) {
    let mut delays = Retry::new(DOMAIN, 0);
    let mut is_first_failure = true;
    loop {
        let Err(error) = try_to_serve(address, handler).await;
        if is_first_failure {
            tracing::warn!(%address, %error, "failed to serve the cluster's DNS; retrying");
            is_first_failure = false;
        } else {
            tracing::debug!(%address, %error, "failed to serve the cluster's DNS; retrying");
        }
        tokio::time::sleep(delays.next().unwrap_or(REPAIR_INTERVAL)).await;
    }
}

async fn try_to_serve(address: IpAddr, handler: &Arc<Handler>) -> Result<Infallible, Box<dyn Error + Send + Sync>> {
    add_address(address).await?;
    let sockets = Sockets::bind(SocketAddr::new(address, PORT)).await?;
    tracing::info!(%address, "serving the cluster's DNS");
    let keeping_address = async {
        loop {
            tokio::time::sleep(REPAIR_INTERVAL).await;
            if let Err(error) = add_address(address).await {
                break error;
            }
        }
    };
    tokio::select! {
        served = sockets.serve(handler.clone()) => served.map_err(Into::into),
        error = keeping_address => Err(error.into()),
    }
}
