//! Checks of ports, firewalls, and the way to the masters.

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
use trireme_admin::installed::{API_PORT, ETCD_PORT, NODE_PORT, PEER_PORT};
use trireme_containers::firewall::{Hook, Obstacle, obstacles};
use trireme_primitives::clock::{Clock, SystemClock};
use trireme_transport::tcp;

use super::finding::{Finding, output_of};
use crate::{description::Role, joining::client::unverified_greeting};

const CONNECT_TIMEOUT: Duration = Duration::from_secs(2);
const ROUND_TRIPS: usize = 3;
/// The masters' default timing suits zones that are up to 5 ms apart.
const FAR: Duration = Duration::from_millis(10);
/// New certificates are valid from ten minutes before they were issued.
const MAX_CLOCK_OFFSET_SECONDS: i64 = 60;

fn tcp_ports(role: Role) -> Vec<u16> {
    let of_master = [API_PORT, ETCD_PORT, PEER_PORT].into_iter().filter(|_| role.has_master());
    of_master.chain(role.has_node().then_some(NODE_PORT)).collect()
}

pub fn ports(role: Role) -> Finding {
    let used = tcp_ports(role).into_iter().find(|port| tcp::listen((Ipv4Addr::UNSPECIFIED, *port).into()).is_err());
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
    let ports = tcp_ports(role);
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

/// The ports, the distance and the clock of the master with the API at `address`.
pub async fn master(address: SocketAddr, role: Role) -> Finding {
    let check = format!("master {}", address.ip());
    let measuring = async {
        let distance = round_trip(address).await?;
        if role.has_master() {
            round_trip(SocketAddr::new(address.ip(), PEER_PORT)).await?;
        }
        clock_offset(unverified_greeting(address).await?.now, address)?;
        anyhow::Ok(distance)
    };
    match measuring.await {
        Ok(distance) if distance > FAR && role.has_master() => Finding::warning(
            &check,
            format!("{distance:.1?} away, and each write waits for that; put the masters closer together"),
        ),
        Ok(distance) => Finding::fine(&check, format!("{distance:.1?} away, and its clock agrees")),
        Err(error) => Finding::failure(&check, format!("{error:#}")),
    }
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
