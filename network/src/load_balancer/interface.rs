//! The interface that connects this node with the others, and the addresses of Services on it.

use std::{collections::BTreeSet, fmt::Write, net::IpAddr};

use futures::TryStreamExt;
use rtnetlink::packet_route::link::LinkAttribute;
use trireme_containers::network::NetworkError;
use trireme_primitives::ip_cidr::IpCidr;

use super::arp::MacAddress;
use crate::{
    addresses::{self, NodeAddress},
    netlink::{Netlink, netlink},
    nft,
};

const TABLE: &str = "trireme-load-balancer";

/// The interface with the node's own address.
pub struct Interface {
    pub index: u32,
    pub mac: MacAddress,
    /// The nodes in this range hear this node's probes.
    pub subnet: IpCidr,
    pub netlink: Netlink,
}

impl Interface {
    /// Finds the interface that has this address.
    ///
    /// # Errors
    /// When there is none, or it is not an Ethernet interface.
    pub async fn with_address(own: IpAddr) -> Result<Self, NetworkError> {
        let connection = Netlink::open()?;
        let found = addresses::of_node(&connection.handle).await?.into_iter().find(|known| known.address == own);
        let NodeAddress { interface: index, subnet, .. } =
            found.ok_or_else(|| NetworkError::Invalid(format!("no interface has the node's address {own}")))?;
        let links = connection.handle.link().get().match_index(index).execute();
        let links: Vec<_> = links.try_collect().await.map_err(netlink("cannot read the node's interface"))?;
        let mac = links.iter().flat_map(|link| &link.attributes).find_map(|attribute| match attribute {
            LinkAttribute::Address(bytes) => bytes.as_slice().try_into().ok().map(MacAddress),
            _ => None,
        });
        let mac = mac
            .filter(|mac| *mac != MacAddress([0; 6]))
            .ok_or_else(|| NetworkError::Invalid(format!("the interface with {own} is not an Ethernet interface")))?;
        Ok(Self { index, mac, subnet, netlink: connection })
    }

    /// The addresses of Services that the interface has.
    pub async fn service_addresses(&self) -> Result<BTreeSet<IpAddr>, NetworkError> {
        addresses::of_services(&self.netlink.handle, self.index).await
    }

    /// Lets the kernel answer for the address.
    pub async fn add(&self, address: IpAddr) -> Result<(), NetworkError> {
        addresses::add_for_service(&self.netlink.handle, self.index, address).await
    }

    pub async fn remove(&self, address: IpAddr) -> Result<(), NetworkError> {
        addresses::remove_for_services(&self.netlink.handle, self.index, |held| held == address).await
    }
}

/// Refuses connections to these addresses that no Service takes. They would reach the node's own processes.
pub async fn protect_node(addresses: &BTreeSet<IpAddr>) -> Result<nft::Status, NetworkError> {
    nft::run(&rules(addresses)).await
}

/// Whether another program has left the rules alone. There are none without addresses.
pub async fn node_is_protected() -> bool {
    nft::has_chain(TABLE, "input").await
}

fn rules(addresses: &BTreeSet<IpAddr>) -> String {
    // Adding the table first makes deleting it work when it does not exist.
    let mut script = format!("add table inet {TABLE}\ndelete table inet {TABLE}\n");
    if addresses.is_empty() {
        return script;
    }
    let _ =
        writeln!(script, "add table inet {TABLE}\nadd chain inet {TABLE} input {{ type filter hook input priority filter; }}");
    for (version, is_ipv4) in [("ip", true), ("ip6", false)] {
        let listed: Vec<String> =
            addresses.iter().filter(|address| address.is_ipv4() == is_ipv4).map(IpAddr::to_string).collect();
        if !listed.is_empty() {
            // Packets for a Service have another destination when they get here. Pings are answered. The node's own
            // connections to such an address also come from it, so their responses must pass.
            let rule = format!(
                "add rule inet {TABLE} input ct direction original {version} daddr {{ {} }} meta l4proto",
                listed.join(", ")
            );
            let _ = writeln!(script, "{rule} tcp reject with tcp reset\n{rule} {{ udp, sctp }} reject");
        }
    }
    script
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_rules_name_the_addresses() {
        let script = rules(&["192.0.2.1", "192.0.2.2", "fd00::1"].map(|address| address.parse().unwrap()).into());
        assert!(script.contains("ip daddr { 192.0.2.1, 192.0.2.2 } meta") && script.contains("ip6 daddr { fd00::1 } meta"));
        assert!(!rules(&BTreeSet::new()).contains("daddr"));
    }
}
