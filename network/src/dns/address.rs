//! The addresses of the cluster's DNS server, on the loopback interface of this node. So the node's pods and processes reach this
//! server at these addresses, and the pods on other nodes reach their own node's server.

use std::net::IpAddr;

use trireme_containers::network::NetworkError;

use crate::{
    addresses::{self, LOOPBACK},
    netlink::Netlink,
};

/// Removes all addresses of the cluster's DNS server from this node, except `kept`.
pub async fn remove_addresses_except(kept: &[IpAddr]) -> Result<(), NetworkError> {
    let netlink = Netlink::open()?;
    addresses::remove_for_services(&netlink.handle, LOOPBACK, |address| !kept.contains(&address)).await
}

/// Gives this node an address of the cluster's DNS server, unless it has it already.
pub async fn add_address(address: IpAddr) -> Result<(), NetworkError> {
    let netlink = Netlink::open()?;
    addresses::add_for_service(&netlink.handle, LOOPBACK, address).await
}
