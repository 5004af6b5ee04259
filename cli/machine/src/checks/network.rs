//! Checks of ports, firewalls, addresses, and the connections between machines in both directions.

use std::{
    net::{Ipv4Addr, SocketAddr},
    time::Duration,
};

use anyhow::{Result, bail, ensure};
use jiff::Timestamp;
use tokio::{
    net::TcpStream,
    time::{Instant, timeout},
};
use trireme_admin::installed::PEER_PORT;
use trireme_containers::firewall::{Hook, Obstacle, obstacles};
use trireme_network::machine_network::MachineNetwork;
use trireme_primitives::clock::{Clock, SystemClock};
use trireme_transport::tcp;

use super::finding::{Finding, output_of};
use crate::{
    address,
    certificates::own_ca_bundle,
    cluster::Cluster,
    control::messages::Outcome,
    description::{Description, Machine, Role},
    joining::{
        client::{self, unverified_greeting},
        messages::CALL_BACK,
    },
    ranges::{Overlap, Ranges},
    settings::Chosen,
};

const CONNECT_TIMEOUT: Duration = Duration::from_secs(2);
const CALL_BACK_TIMEOUT: Duration = Duration::from_secs(10);
const ROUND_TRIPS: usize = 3;
/// The masters' default timing suits zones that are up to 5 ms apart.
const FAR: Duration = Duration::from_millis(10);
/// New certificates are valid from ten minutes before they were issued.
const MAX_CLOCK_OFFSET_SECONDS: i64 = 60;

pub fn ports(role: Role) -> Finding {
    let used = role.ports().iter().copied().find(|port| tcp::listen((Ipv4Addr::UNSPECIFIED, *port).into()).is_err());
    match used {
        None => Finding::fine("ports", "free"),
        Some(port) => Finding::failure("ports", format!("{port} is in use; stop the program that `ss -ltnp sport {port}` names")),
    }
}

pub async fn nftables(disabled: &[String]) -> Finding {
    match output_of("nft", &["--version"]).await {
        Some(version) => Finding::fine("nftables", version),
        None if disabled.iter().any(|part| part == "services") => Finding::fine("nftables", "not needed without Services"),
        None => Finding::failure("nftables", "Services need the program nft; install the package nftables"),
    }
}

pub async fn firewall(role: Role) -> Finding {
    let ports = role.ports();
    let first = ports.first().map(u16::to_string).unwrap_or_default();
    let of_iptables = output_of("iptables", &["-w", "-S"]).await.unwrap_or_default();
    let culprit = match obstacles(Hook::Input, &first).await.pop() {
        Some(Obstacle::Firewalld) => "firewalld".to_owned(),
        Some(Obstacle::Chain(chain)) => format!("the nftables chain `{chain}`"),
        None if of_iptables.contains("-P INPUT DROP") && !of_iptables.contains(&first) => "iptables".to_owned(),
        None => {
            return Finding::fine("firewall", format!("no firewall drops packets by default without a rule for port {first}"));
        }
    };
    let ports: Vec<String> = ports.iter().map(u16::to_string).collect();
    let more = if role.has_node() { ", UDP 8472 and ping" } else { "" };
    Finding::warning("firewall", format!("{culprit} drops packets by default; open TCP {}{more}", ports.join(", ")))
}

/// Fails if this machine's clock is far from a master's.
pub fn clock_offset(of_master: Timestamp, master: SocketAddr) -> Result<()> {
    let ahead = SystemClock.now().as_second() - of_master.as_second();
    let direction = if ahead > 0 { "ahead of" } else { "behind" };
    ensure!(
        ahead.abs() <= MAX_CLOCK_OFFSET_SECONDS,
        "this machine's clock is {} s {direction} the clock of {}; set both, for example with `timedatectl set-ntp true`",
        ahead.abs(),
        master.ip()
    );
    Ok(())
}

/// Whether the machine still has its address, and whether its subnet overlaps the cluster's ranges, which only masters know.
pub async fn own_address(machine: &Machine, settings: &Chosen) -> Finding {
    const CHECK: &str = "address";
    let address = machine.address;
    if !address::is_own(address) {
        return Finding::failure(CHECK, format!("this machine no longer has {address}; run `trireme configure --address IP`"));
    }
    let ranges = if machine.role.has_master() { Ranges::from_settings(&settings.master).ok() } else { None };
    let network = MachineNetwork::read().await.ok();
    let overlap = match (ranges, network) {
        (Some(ranges), Some(network)) => ranges.overlap(address, &network),
        _ => None,
    };
    match overlap {
        Some(Overlap { is_fatal: true, message }) => {
            Finding::failure(CHECK, format!("{message}; give the machine another address"))
        }
        Some(Overlap { message, .. }) => Finding::warning(CHECK, message),
        None => Finding::fine(CHECK, format!("this machine has {address}")),
    }
}

/// The ports, the distance and the clock of the master with the API at `address`, and its way back to this machine.
pub async fn master(address: SocketAddr, own: &Description) -> Finding {
    let check = format!("master {}", address.ip());
    let is_voter = own.machine.role.is_voter();
    let measuring = async {
        let distance = round_trip(address).await?;
        if is_voter {
            round_trip(SocketAddr::new(address.ip(), PEER_PORT)).await?;
        }
        clock_offset(unverified_greeting(address).await?.now, address)?;
        anyhow::Ok(distance)
    };
    let distance = match measuring.await {
        Ok(distance) => distance,
        Err(error) => return Finding::failure(&check, format!("{error:#}")),
    };
    match call_back(address, own).await {
        Ok(Err(why)) => {
            let remedy = if is_voter { "" } else { ", or run `trireme configure --set tunnel=true`" };
            Finding::failure(&check, format!("it cannot reach this machine: {why}; open that port in the firewall{remedy}"))
        }
        _ if distance > FAR && own.machine.role.has_master() => Finding::warning(
            &check,
            format!("{distance:.1?} away, and each write waits for that; put the masters closer together"),
        ),
        Ok(Ok(())) => Finding::fine(&check, format!("{distance:.1?} away, it reaches this machine, and its clock agrees")),
        Err(error) => {
            Finding::unknown(&check, format!("{distance:.1?} away, but it has not tried to reach this machine: {error:#}"))
        }
    }
}

async fn call_back(master: SocketAddr, own: &Description) -> Result<Outcome> {
    let server = client::master(master, &own_ca_bundle()?)?;
    timeout(CALL_BACK_TIMEOUT, server.post(CALL_BACK, &own.proof())).await?
}

/// Whether this master reaches every service of every machine, as logs, `exec` and upgrades need it.
pub async fn machines() -> Finding {
    const CHECK: &str = "machines";
    let surveying = async { timeout(CALL_BACK_TIMEOUT, Cluster::connect()?.survey()).await? };
    let survey = match surveying.await {
        Ok(survey) => survey,
        Err(error) => return Finding::unknown(CHECK, format!("{error:#}")),
    };
    let Some((_, error)) = survey.silent.first() else {
        return Finding::fine(CHECK, format!("this master reaches all {}", survey.responding.len()));
    };
    let names: Vec<&str> = survey.silent.iter().map(|(client, _)| client.machine.name.as_str()).collect();
    Finding::warning(CHECK, format!("this master cannot reach {}: {error:#}; run `trireme doctor` there", names.join(", ")))
}

/// The shortest time in which a connection is accepted.
async fn round_trip(address: SocketAddr) -> Result<Duration> {
    let mut shortest = Duration::MAX;
    for _ in 0..ROUND_TRIPS {
        let started = Instant::now();
        let Ok(Ok(_)) = timeout(CONNECT_TIMEOUT, TcpStream::connect(address)).await else {
            bail!("port {} does not respond; check that the master runs, and that firewalls let it through", address.port())
        };
        shortest = shortest.min(started.elapsed());
    }
    Ok(shortest)
}
