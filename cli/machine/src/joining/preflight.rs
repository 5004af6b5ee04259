//! Checks the network between a new machine and the cluster in both directions, before `join` changes anything.

use std::{
    net::{SocketAddr, TcpListener},
    time::Duration,
};

use anyhow::{Context, Result, bail, ensure};
use futures::future::join_all;
use serde_json::json;
use tokio::{net::TcpStream, time::timeout};
use trireme_admin::installed::{Master, PEER_PORT};
use trireme_network::machine_network::MachineNetwork;
use trireme_output::say;

use super::{
    client::MastersClient,
    messages::{Application, PREFLIGHT, Preflight},
};
use crate::{
    description::{Machine, Role},
    ranges::Overlap,
    settings::Chosen,
};

const CONNECT_TIMEOUT: Duration = Duration::from_secs(3);

/// Checks the settings and the network before the machine joins. It listens on the ports of its role while a master tries to
/// connect to them, so a port without a waiting connection is blocked.
///
/// Switches on the tunnel in `chosen` if the machine is only a node, and the masters cannot reach it.
pub async fn check(masters: &MastersClient, application: &Application, chosen: &mut Chosen) -> Result<()> {
    let machine = &application.machine;
    let mut listeners = Vec::new();
    for port in machine.role.ports() {
        let listener = TcpListener::bind((machine.address, *port)).with_context(|| format!("cannot listen on port {port}"))?;
        listener.set_nonblocking(true)?;
        listeners.push((*port, listener));
    }
    let cluster: Preflight = masters.post(PREFLIGHT, application).await?;
    let blocked: Vec<String> =
        listeners.iter().filter(|(_, listener)| listener.accept().is_err()).map(|(port, _)| port.to_string()).collect();

    if let Some(name) = chosen.first_cluster_wide_change(&cluster.settings) {
        bail!("--set {name}: all machines need the same value; leave it out, or change it with `trireme configure --cluster`");
    }
    check_ranges(machine, &cluster).await?;
    check_way_to_masters(machine, &cluster).await?;
    if blocked.is_empty() {
        return Ok(());
    }
    let is_behind_nat = cluster.seen_as != machine.address;
    let problem =
        format!("{} cannot reach this machine at {} on TCP port {}", cluster.own.name, machine.address, blocked.join(", "));
    if machine.role != Role::Node {
        let seen_as = cluster.seen_as;
        ensure!(
            !is_behind_nat,
            "{problem}, and sees it as {seen_as}; give an --address that the masters can reach, or join with --role node"
        );
        bail!("{problem}; open that in the firewall");
    }
    let settings = chosen.or(cluster.settings);
    let needs_nat_traversal = is_behind_nat && cluster.has_nodes && !settings.has("cni-conf-dir");
    ensure!(
        !needs_nat_traversal || settings.is_on("nat-traversal"),
        "this machine is behind NAT, so its pods could not reach those of other nodes; first run \
         `trireme configure --cluster --set encrypt-pods=true --set nat-traversal=true` on a master"
    );
    ensure!(
        settings.text("tunnel").as_deref() != Some("false"),
        "{problem}; open that in the firewall, or leave out --set tunnel=false"
    );
    say!("{problem}, so the node opens a tunnel to each master.");
    chosen.node.insert("tunnel".to_owned(), json!(true));
    Ok(())
}

async fn check_ranges(machine: &Machine, cluster: &Preflight) -> Result<()> {
    let address = machine.address;
    ensure!(
        address.is_ipv4() == cluster.own.address.is_ipv4(),
        "the cluster uses addresses such as {}, and {address} is of the other IP family; give another --address",
        cluster.own.address
    );
    match cluster.ranges.overlap(address, &MachineNetwork::read().await?) {
        Some(Overlap { is_fatal: true, message }) => bail!("{message}; give the machine an address outside that range"),
        Some(Overlap { message, .. }) => say!("Warning: {message}."),
        None => {}
    }
    Ok(())
}

/// The user may have named a load balancer, or another network card of a master. The services use the masters' own addresses.
async fn check_way_to_masters(machine: &Machine, cluster: &Preflight) -> Result<()> {
    let Master { name, address } = &cluster.own;
    let candidates = if machine.role.is_voter() { std::slice::from_ref(&cluster.own) } else { &cluster.masters };
    // With Vagrant, every machine has the same address on its first network card.
    let attempts = candidates.iter().filter(|master| !crate::address::is_own(master.address)).map(|master| accepts(master.api()));
    ensure!(
        join_all(attempts).await.contains(&true),
        "the cluster knows {name} at {address}, where this machine cannot reach it; if {name} has a better address, run \
         `trireme configure --address IP` there"
    );
    if machine.role.is_voter() {
        ensure!(
            accepts(SocketAddr::new(*address, PEER_PORT)).await,
            "this machine cannot reach {name} on TCP port {PEER_PORT}; open that in the firewall"
        );
    }
    Ok(())
}

async fn accepts(address: SocketAddr) -> bool {
    matches!(timeout(CONNECT_TIMEOUT, TcpStream::connect(address)).await, Ok(Ok(_)))
}
