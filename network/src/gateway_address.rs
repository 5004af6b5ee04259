//! The addresses that the gateway has in this node's pod ranges.

use std::net::IpAddr;

use trireme_containers::network::NetworkError;
use trireme_gateway_rules::names::FIRST_GATEWAY_PORT;

use crate::{addresses, interfaces::set_parameter, netlink::Netlink, nft};

const TABLE: &str = "trireme-gateway";

/// Gives the node exactly these addresses for its gateway. They stay when the agent ends.
///
/// # Errors
/// When the kernel refuses it.
pub async fn set_addresses(wanted: &[IpAddr]) -> Result<(), NetworkError> {
    // A policy that lets a pod reach the gateway must not open the node's other ports, which listen on all addresses.
    let closed = wanted.iter().map(|address| {
        let destination = format!("{} daddr {address}", if address.is_ipv4() { "ip" } else { "ip6" });
        format!("{destination} tcp dport >= {FIRST_GATEWAY_PORT} accept\n{destination} ct state new drop\n")
    });
    let mut script = format!("add table inet {TABLE}\ndelete table inet {TABLE}\n");
    if !wanted.is_empty() {
        let rules: String = closed.collect();
        script += &format!("table inet {TABLE} {{\nchain received {{\ntype filter hook input priority filter;\n{rules}}}\n}}\n");
    }
    nft::run(&script).await?;
    addresses::set_for_gateway(&Netlink::open()?.handle, wanted).await
}

/// When a listener closes, the connections that wait in it go to another listener of the same port (Linux 5.14).
///
/// # Errors
/// When the kernel is older.
pub fn pass_on_waiting_connections() -> Result<(), NetworkError> {
    set_parameter("ipv4/tcp_migrate_req", "1")
}
