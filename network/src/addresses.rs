//! The addresses of interfaces: the node's own addresses, and the Service addresses that this node announces.

use std::{collections::BTreeSet, net::IpAddr};

use futures::TryStreamExt;
use rtnetlink::{
    AddressAddRequest, Handle,
    packet_route::address::{AddressAttribute, AddressFlags, AddressHeaderFlags, AddressMessage, AddressScope, CacheInfo},
};
use trireme_containers::network::NetworkError;
use trireme_primitives::ip_cidr::IpCidr;

use super::netlink::{ignore, netlink};

/// Marks the addresses of Services, so that an agent that restarts finds them. They have no route, so the metric has no other
/// effect. Labels exist only for IPv4.
const SERVICE_MARK: AddressAttribute = AddressAttribute::RoutePriority(8484);
/// Marks the address that the masters share.
const SHARED_MARK: AddressAttribute = AddressAttribute::RoutePriority(8485);
/// Marks the addresses of the node's gateway.
const GATEWAY_MARK: AddressAttribute = AddressAttribute::RoutePriority(8486);
/// Marks the address from which `trireme doctor` probes the pod network.
const PROBE_MARK: AddressAttribute = AddressAttribute::RoutePriority(8487);
/// The loopback interface is the first of each network namespace.
pub const LOOPBACK: u32 = 1;
/// The lifetime of an address that stays.
const FOREVER: u32 = u32::MAX;

/// An address of the node itself.
pub struct NodeAddress {
    pub interface: u32,
    pub address: IpAddr,
    pub subnet: IpCidr,
    /// False for an IPv6 address that is temporary (RFC 8981), about to expire, or not yet known to be unique.
    pub is_stable: bool,
}

/// The addresses of the node itself, except those that are valid on one link only.
pub async fn of_node(handle: &Handle) -> Result<Vec<NodeAddress>, NetworkError> {
    let messages = list(handle).await?;
    let own = messages.iter().filter(|message| !is_added_by_trireme(message)).filter_map(|message| {
        let address = address_of(message).filter(|address| !is_link_local(*address))?;
        let subnet = IpCidr::new(address, message.header.prefix_len)?;
        // For IPv6, `Secondary` means temporary.
        let unstable = AddressHeaderFlags::Secondary | AddressHeaderFlags::Deprecated | AddressHeaderFlags::Tentative;
        let is_stable = address.is_ipv4() || !message.header.flags.intersects(unstable);
        Some(NodeAddress { interface: message.header.index, address, subnet, is_stable })
    });
    Ok(own.collect())
}

/// The addresses of Services on an interface.
pub async fn of_services(handle: &Handle, interface: u32) -> Result<BTreeSet<IpAddr>, NetworkError> {
    Ok(list(handle).await?.iter().filter_map(|message| service_address(message, interface)).collect())
}

/// Lets the kernel answer for the address of a Service, unless the interface has it already.
pub async fn add_for_service(handle: &Handle, interface: u32, address: IpAddr) -> Result<(), NetworkError> {
    let adding = add_marked(handle, interface, address, SERVICE_MARK, FOREVER).execute();
    adding.await.or_else(ignore(&[libc::EEXIST])).map_err(netlink(format!("cannot add the address {address}")))
}

/// Lets the kernel answer for the masters' virtual IP during the next seconds.
pub async fn add_shared(handle: &Handle, interface: u32, address: IpAddr, seconds: u32) -> Result<(), NetworkError> {
    let adding = add_marked(handle, interface, address, SHARED_MARK, seconds).replace().execute();
    adding.await.map_err(netlink(format!("cannot add the address {address}")))
}

/// Lets this machine send probes from a pod address during the next seconds.
pub async fn add_for_probes(handle: &Handle, address: IpAddr, seconds: u32) -> Result<(), NetworkError> {
    let adding = add_marked(handle, LOOPBACK, address, PROBE_MARK, seconds).replace().execute();
    adding.await.map_err(netlink(format!("cannot add the address {address}")))
}

pub async fn remove_for_probes(handle: &Handle) -> Result<(), NetworkError> {
    remove_marked(handle, PROBE_MARK, "cannot remove the address for probes").await
}

pub async fn remove_shared(handle: &Handle) -> Result<(), NetworkError> {
    remove_marked(handle, SHARED_MARK, "cannot remove the control plane's virtual IP").await
}

async fn remove_marked(handle: &Handle, mark: AddressAttribute, failure: &str) -> Result<(), NetworkError> {
    for message in list(handle).await?.into_iter().filter(|message| message.attributes.contains(&mark)) {
        let removed = handle.address().del(message).execute().await;
        removed.or_else(ignore(&[libc::EADDRNOTAVAIL])).map_err(netlink(failure))?;
    }
    Ok(())
}

/// Makes these the addresses of the gateway.
pub async fn set_for_gateway(handle: &Handle, wanted: &[IpAddr]) -> Result<(), NetworkError> {
    for message in list(handle).await?.into_iter().filter(|message| message.attributes.contains(&GATEWAY_MARK)) {
        if address_of(&message).is_none_or(|address| !wanted.contains(&address)) {
            handle.address().del(message).execute().await.map_err(netlink("cannot remove an address of the gateway"))?;
        }
    }
    for address in wanted {
        let adding = add_marked(handle, LOOPBACK, *address, GATEWAY_MARK, FOREVER).execute();
        adding.await.or_else(ignore(&[libc::EEXIST])).map_err(netlink(format!("cannot add the address {address}")))?;
    }
    Ok(())
}

fn add_marked(handle: &Handle, interface: u32, address: IpAddr, mark: AddressAttribute, seconds: u32) -> AddressAddRequest {
    let mut request = handle.address().add(interface, address, IpCidr::single(address).prefix_length());
    let message = request.message_mut();
    message.attributes.push(mark);
    let mut lifetime = CacheInfo::default();
    lifetime.ifa_valid = seconds;
    // The node's own connections must not come from this address, because other nodes may have it too. The scope ensures that for
    // IPv4, the preferred lifetime of zero for IPv6.
    if address.is_ipv4() {
        message.header.scope = AddressScope::Host;
        lifetime.ifa_preferred = seconds;
    } else {
        message.attributes.push(AddressAttribute::Flags(AddressFlags::Nodad | AddressFlags::Noprefixroute));
    }
    message.attributes.push(AddressAttribute::CacheInfo(lifetime));
    request
}

/// Removes the addresses of Services from an interface for which `is_removed` is true.
pub async fn remove_for_services(
    handle: &Handle,
    interface: u32,
    is_removed: impl Fn(IpAddr) -> bool,
) -> Result<(), NetworkError> {
    for message in list(handle).await? {
        if let Some(address) = service_address(&message, interface).filter(|address| is_removed(*address)) {
            handle.address().del(message).execute().await.map_err(netlink(format!("cannot remove the address {address}")))?;
        }
    }
    Ok(())
}

async fn list(handle: &Handle) -> Result<Vec<AddressMessage>, NetworkError> {
    handle.address().get().execute().try_collect().await.map_err(netlink("cannot read the node's addresses"))
}

fn service_address(message: &AddressMessage, interface: u32) -> Option<IpAddr> {
    if message.header.index != interface || !message.attributes.contains(&SERVICE_MARK) {
        return None;
    }
    address_of(message)
}

/// The address that the interface itself has. On a point-to-point link, the attribute `Address` names the peer.
fn address_of(message: &AddressMessage) -> Option<IpAddr> {
    let mut found = None;
    for attribute in &message.attributes {
        match attribute {
            AddressAttribute::Local(address) => return Some(*address),
            AddressAttribute::Address(address) => found = Some(*address),
            _ => {}
        }
    }
    found
}

fn is_link_local(address: IpAddr) -> bool {
    match address {
        IpAddr::V4(address) => address.is_link_local(),
        IpAddr::V6(address) => address.is_unicast_link_local(),
    }
}

fn is_added_by_trireme(message: &AddressMessage) -> bool {
    [SERVICE_MARK, SHARED_MARK, GATEWAY_MARK, PROBE_MARK].iter().any(|mark| message.attributes.contains(mark))
}
