//! Follows what changes on this machine while a cluster runs: Docker or a firewall may start or reload, and a VPN may bring another
//! resolver.

use std::{
    collections::{BTreeMap, BTreeSet},
    net::IpAddr,
    sync::Arc,
    time::Duration,
};

use tokio::time::sleep;
use tokio_util::{sync::CancellationToken, task::AbortOnDropHandle};
use tracing::warn;
use trireme_containers::resolv_conf::name_servers;

use crate::{
    firewall, namespaces,
    resolver_relay::Relay,
    spec::{ClusterSpec, NetworkMode},
};

const CHECK_INTERVAL: Duration = Duration::from_secs(5);

/// By the name of the node and the address of the resolver.
type Relays = BTreeMap<(String, IpAddr), AbortOnDropHandle<()>>;

/// Runs until `shutdown`.
pub(crate) async fn follow(spec: Arc<ClusterSpec>, shutdown: CancellationToken) {
    if spec.network == NetworkMode::Shared {
        return;
    }
    let following = async {
        let mut relays = Relays::new();
        let mut reported = BTreeSet::new();
        loop {
            let mut problems = update_relays(&spec, &mut relays).await;
            if let Err(error) = firewall::open(&spec).await {
                problems.insert(format!("failed to let the nodes through the firewall; retrying: {error:#}"));
            }
            for problem in problems.difference(&reported) {
                warn!("{problem}");
            }
            reported = problems;
            sleep(CHECK_INTERVAL).await;
        }
    };
    shutdown.run_until_cancelled(following).await;
}

/// Gives each node a relay for each resolver on the loopback interface. Returns what has failed.
async fn update_relays(spec: &ClusterSpec, relays: &mut Relays) -> BTreeSet<String> {
    let text = std::fs::read_to_string("/etc/resolv.conf").unwrap_or_default();
    let resolvers: BTreeSet<IpAddr> = name_servers(&text).map(|(address, _)| address).filter(IpAddr::is_loopback).collect();
    relays.retain(|(_, resolver), _| resolvers.contains(resolver));
    let mut problems = BTreeSet::new();
    for node in &spec.nodes {
        for &resolver in &resolvers {
            let key = (node.name.clone(), resolver);
            if relays.contains_key(&key) {
                continue;
            }
            match Relay::listen(namespaces::file(&namespaces::name(spec, &node.name)), resolver).await {
                Ok(relay) => drop(relays.insert(key, AbortOnDropHandle::new(tokio::spawn(relay.serve())))),
                Err(error) => {
                    problems.insert(format!("failed to connect {} to the resolver {resolver}; retrying: {error:#}", node.name));
                }
            }
        }
    }
    problems
}
