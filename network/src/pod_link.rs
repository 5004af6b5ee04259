//! The connection of one pod: a pair of interfaces, one on the node and `eth0` in the pod.
//!
//! The pod has a single address and sends everything to a gateway that exists only as an entry in its neighbour table. So pods
//! never see each other's frames, and cannot take over each other's addresses. The node has a route to each pod.

use std::{
    net::{IpAddr, Ipv4Addr, Ipv6Addr},
    os::fd::RawFd,
    path::PathBuf,
};

use futures::TryStreamExt;
use rtnetlink::{
    Handle, LinkUnspec, LinkVeth, RouteMessageBuilder,
    packet_route::{
        address::{AddressAttribute, AddressHeaderFlags, AddressMessage},
        link::{InfoData, InfoVeth},
    },
};
use trireme_containers::network::NetworkError;
use trireme_primitives::ip_cidr::IpCidr;

use super::{
    interfaces::{self, Interface, set_parameter},
    namespace,
    netlink::{ignore, netlink},
};

/// The start of the names of pods' interfaces on the node.
pub const VETH_PREFIX: &str = "trv";
/// The name of the interface in a pod.
pub const POD_INTERFACE: &str = "eth0";

/// The pods' default gateways. No interface has these addresses.
const GATEWAY_V4: Ipv4Addr = Ipv4Addr::new(169, 254, 1, 1);
const GATEWAY_V6: Ipv6Addr = Ipv6Addr::new(0xfe80, 0, 0, 0, 0, 0, 0, 1);
/// The hardware address of the node's end of every pair. Each pair is a network of its own, so they can be equal.
const GATEWAY_HARDWARE_ADDRESS: [u8; 6] = [0x0a, 0x58, 169, 254, 1, 1];

/// Creates the pair: `name` on the node, and `eth0` in the namespace of the file descriptor.
///
/// The node's end gets its hardware address here. udev replaces a random one, possibly after ours is set (systemd issue 21185).
pub async fn create(handle: &Handle, name: &str, namespace: RawFd, mtu: u32) -> Result<(), NetworkError> {
    interfaces::delete(handle, name).await?;
    let peer = LinkUnspec::new_with_name(POD_INTERFACE).mtu(mtu).setns_by_fd(namespace).build();
    let message = LinkVeth::new(name, POD_INTERFACE).mtu(mtu).address(GATEWAY_HARDWARE_ADDRESS.to_vec());
    let message = message.set_info_data(InfoData::Veth(InfoVeth::Peer(peer))).build();
    handle.link().add(message).execute().await.map_err(netlink(format!("cannot create interface {name}")))
}

/// Configures the node's end, and takes it off a bridge if it is on one. Returns the interface.
pub async fn configure_node_end(handle: &Handle, name: &str, addresses: &[IpAddr]) -> Result<Interface, NetworkError> {
    let Some(interface) = interfaces::find(handle, name).await? else {
        return Err(NetworkError::Invalid(format!("interface {name} vanished")));
    };
    // The kernel drops packets with a source address that is not the pod's. For IPv6, nftables does.
    set_parameter(&format!("ipv4/conf/{name}/rp_filter"), "1")?;
    let message = LinkUnspec::new_with_index(interface.index).nocontroller().address(GATEWAY_HARDWARE_ADDRESS.to_vec()).up();
    handle.link().set(message.build()).execute().await.map_err(netlink(format!("cannot set up interface {name}")))?;
    for address in addresses {
        set_neighbour(handle, interface.index, *address, hardware_address(addresses)).await?;
    }
    Ok(interface)
}

/// Configures the interfaces in the pod's namespace. Addresses that the pod has already are kept without interruption.
pub async fn configure_pod_end(namespace: PathBuf, addresses: Vec<IpAddr>) -> Result<(), NetworkError> {
    namespace::inside(namespace, move |handle| async move {
        set_up_loopback(&handle).await?;
        configure_pod_interface(&handle, &addresses).await
    })
    .await
}

/// Sets up the loopback interface of this thread's namespace.
pub async fn set_up_loopback(handle: &Handle) -> Result<(), NetworkError> {
    let up = LinkUnspec::new_with_index(1).up().build();
    handle.link().set(up).execute().await.map_err(netlink("cannot set up the loopback interface"))
}

async fn configure_pod_interface(handle: &Handle, addresses: &[IpAddr]) -> Result<(), NetworkError> {
    let context = |action: &str| netlink(format!("cannot {action} {POD_INTERFACE} in the pod"));
    let index = interfaces::find(handle, POD_INTERFACE).await?;
    let index = index.ok_or_else(|| NetworkError::Invalid(format!("the pod has no {POD_INTERFACE}")))?.index;
    let message = LinkUnspec::new_with_index(index).address(hardware_address(addresses)).up().build();
    handle.link().set(message).execute().await.map_err(context("configure"))?;
    for address in addresses {
        let range = IpCidr::single(*address);
        let mut request = handle.address().add(index, *address, range.prefix_length());
        // Nobody else can have the address, so the pod need not wait for IPv6's search for duplicates.
        request.message_mut().header.flags = AddressHeaderFlags::Nodad;
        request.execute().await.or_else(ignore(&[libc::EEXIST])).map_err(context("assign an address to"))?;
        let gateway = if address.is_ipv4() { IpAddr::V4(GATEWAY_V4) } else { IpAddr::V6(GATEWAY_V6) };
        set_neighbour(handle, index, gateway, GATEWAY_HARDWARE_ADDRESS.to_vec()).await?;
        let anywhere = if address.is_ipv4() { IpAddr::V4(Ipv4Addr::UNSPECIFIED) } else { IpAddr::V6(Ipv6Addr::UNSPECIFIED) };
        let route = RouteMessageBuilder::<IpAddr>::new().destination_prefix(anywhere, 0);
        let route = route.and_then(|route| route.gateway(gateway));
        let route = route.map_err(|error| NetworkError::Invalid(error.to_string()))?.output_interface(index).onlink().build();
        handle.route().add(route).replace().execute().await.map_err(context("add the default route through"))?;
    }
    // A pod that was on the bridge has its address with the node's whole range.
    let known: Vec<AddressMessage> =
        handle.address().get().set_link_index_filter(index).execute().try_collect().await.map_err(context("read"))?;
    for stale in known.into_iter().filter(|message| has_one_of(message, addresses) && !is_single(message)) {
        handle.address().del(stale).execute().await.map_err(context("remove an address from"))?;
    }
    Ok(())
}

fn has_one_of(message: &AddressMessage, addresses: &[IpAddr]) -> bool {
    message
        .attributes
        .iter()
        .any(|attribute| matches!(attribute, AddressAttribute::Address(address) if addresses.contains(address)))
}

fn is_single(message: &AddressMessage) -> bool {
    message.attributes.iter().any(|attribute| match attribute {
        AddressAttribute::Address(address) => IpCidr::single(*address).prefix_length() == message.header.prefix_len,
        _ => false,
    })
}

async fn set_neighbour(handle: &Handle, interface: u32, address: IpAddr, hardware: Vec<u8>) -> Result<(), NetworkError> {
    let request = handle.neighbours().add(interface, address).link_layer_address(&hardware).replace();
    request.execute().await.map_err(netlink(format!("cannot set the neighbour {address}")))
}

/// The hardware address of a pod comes from its first IP address, so that it can be computed again.
fn hardware_address(addresses: &[IpAddr]) -> Vec<u8> {
    let last_bytes = match addresses.first() {
        Some(IpAddr::V4(address)) => address.octets(),
        Some(IpAddr::V6(address)) => address.octets().last_chunk().copied().unwrap_or_default(),
        None => [0; 4],
    };
    [0x0a, 0x58].into_iter().chain(last_bytes).collect()
}
