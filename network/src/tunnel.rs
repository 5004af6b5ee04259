//! The tunnel to nodes in other subnets: one vxlan interface. Its neighbour and forwarding tables have one entry for each node,
//! so nothing is ever broadcast or learned.

use std::{
    collections::{BTreeMap, BTreeSet},
    net::{IpAddr, Ipv4Addr, Ipv6Addr},
};

use futures::TryStreamExt;
use rtnetlink::{
    Handle, IpVersion, LinkUnspec, LinkVxlan,
    packet_route::{
        AddressFamily,
        link::{InfoData, InfoVxlan, LinkAttribute, LinkInfo},
        neighbour::{NeighbourAddress, NeighbourAttribute, NeighbourFlags, NeighbourMessage, NeighbourState},
        rule::{RuleAction, RuleAttribute, RuleMessage},
    },
};
use trireme_containers::network::NetworkError;
use trireme_primitives::ip_cidr::IpCidr;

use super::{
    interfaces,
    netlink::{ignore, netlink},
    topology::{PODS_TO_NODES_TABLE, TunnelEntries, tunnel_hardware_address},
};

pub const TUNNEL_INTERFACE: &str = "trireme-vxlan";
/// Linux's own default for vxlan. Docker uses the other common port, 4789.
pub const TUNNEL_PORT: u16 = 8472;
/// Any number will do, but it must be the same on all nodes.
pub const NETWORK_ID: u32 = 84;

/// The bytes that the tunnel adds to each packet: Ethernet, vxlan, UDP and IP headers.
pub fn overhead(node_address: IpAddr) -> u32 {
    14 + 8 + 8 + if node_address.is_ipv4() { 20 } else { 40 }
}

/// Creates the interface if it does not exist with these properties. Returns its index.
pub async fn ensure(handle: &Handle, node_address: IpAddr, mtu: u32) -> Result<u32, NetworkError> {
    let context = |action: &str| netlink(format!("cannot {action} interface {TUNNEL_INTERFACE}"));
    if interfaces::find(handle, TUNNEL_INTERFACE).await?.is_some() && local_address(handle).await? != Some(node_address) {
        interfaces::delete(handle, TUNNEL_INTERFACE).await?;
    }
    if interfaces::find(handle, TUNNEL_INTERFACE).await?.is_none() {
        let message = LinkVxlan::new(TUNNEL_INTERFACE, NETWORK_ID).port(TUNNEL_PORT).learning(false);
        let message = match node_address {
            IpAddr::V4(address) => message.local(address),
            IpAddr::V6(address) => message.local6(address),
        };
        let message = message.address(tunnel_hardware_address(node_address).to_vec());
        handle.link().add(message.build()).execute().await.map_err(context("make"))?;
    }
    let Some(created) = interfaces::find(handle, TUNNEL_INTERFACE).await? else {
        return Err(NetworkError::Invalid(format!("interface {TUNNEL_INTERFACE} vanished")));
    };
    let index = created.index;
    let message = LinkUnspec::new_with_index(index).mtu(mtu).up().build();
    handle.link().set(message).execute().await.map_err(context("set up"))?;
    Ok(index)
}

async fn local_address(handle: &Handle) -> Result<Option<IpAddr>, NetworkError> {
    let messages: Vec<_> = handle
        .link()
        .get()
        .match_name(TUNNEL_INTERFACE.to_owned())
        .execute()
        .try_collect()
        .await
        .map_err(netlink(format!("cannot read interface {TUNNEL_INTERFACE}")))?;
    let information = messages.into_iter().flat_map(|message| message.attributes).filter_map(|attribute| match attribute {
        LinkAttribute::LinkInfo(information) => Some(information),
        _ => None,
    });
    let vxlan = information.flatten().filter_map(|information| match information {
        LinkInfo::Data(InfoData::Vxlan(vxlan)) => Some(vxlan),
        _ => None,
    });
    Ok(vxlan.flatten().find_map(|property| match property {
        InfoVxlan::Local(address) => Some(IpAddr::V4(address)),
        InfoVxlan::Local6(address) => Some(IpAddr::V6(address)),
        _ => None,
    }))
}

/// Makes these the only entries of the interface's neighbour and forwarding tables.
pub async fn set_entries(handle: &Handle, interface: u32, wanted: &TunnelEntries) -> Result<(), NetworkError> {
    let failed = || netlink(format!("cannot change the entries of interface {TUNNEL_INTERFACE}"));
    let mut neighbours = wanted.neighbours.clone();
    let mut endpoints = wanted.endpoints.clone();
    let mut stale = Vec::new();
    for family in [AddressFamily::Inet, AddressFamily::Inet6, AddressFamily::Bridge] {
        let query = handle.neighbours().get().set_address_family(family).execute();
        let known: Vec<NeighbourMessage> = query.try_collect().await.map_err(failed())?;
        for message in known.into_iter().filter(|message| message.header.ifindex == interface) {
            let is_current = match entry(&message) {
                Some((address, hardware)) if family == AddressFamily::Bridge => remove_equal(&mut endpoints, &hardware, &address),
                Some((address, hardware)) => remove_equal(&mut neighbours, &address, &hardware),
                // The kernel has such entries for multicast groups.
                None => true,
            };
            if !is_current {
                stale.push(message);
            }
        }
    }
    for message in stale {
        handle.neighbours().del(message).execute().await.or_else(ignore(&[libc::ENOENT])).map_err(failed())?;
    }
    for (hardware, node) in endpoints {
        let request = handle.neighbours().add_bridge(interface, &hardware).destination(node).flags(NeighbourFlags::Own);
        request.replace().execute().await.map_err(failed())?;
    }
    for (gateway, hardware) in neighbours {
        let request = handle.neighbours().add(interface, gateway).link_layer_address(&hardware);
        request.replace().execute().await.map_err(failed())?;
    }
    Ok(())
}

fn remove_equal<K: Ord, V: PartialEq>(map: &mut BTreeMap<K, V>, key: &K, value: &V) -> bool {
    let is_equal = map.get(key) == Some(value);
    if is_equal {
        map.remove(key);
    }
    is_equal
}

/// The address and hardware address of a permanent entry.
fn entry(message: &NeighbourMessage) -> Option<(IpAddr, [u8; 6])> {
    let mut address = None;
    let mut hardware = None;
    for attribute in &message.attributes {
        match attribute {
            NeighbourAttribute::Destination(NeighbourAddress::Inet(found)) => address = Some(IpAddr::V4(*found)),
            NeighbourAttribute::Destination(NeighbourAddress::Inet6(found)) => address = Some(IpAddr::V6(*found)),
            // The address in an entry of the forwarding table has no family of its own.
            NeighbourAttribute::Destination(NeighbourAddress::Other(bytes)) => {
                let v4 = <[u8; 4]>::try_from(bytes.as_slice()).map(|bytes| IpAddr::V4(Ipv4Addr::from(bytes)));
                let v6 = <[u8; 16]>::try_from(bytes.as_slice()).map(|bytes| IpAddr::V6(Ipv6Addr::from(bytes)));
                address = v4.or(v6).ok();
            }
            NeighbourAttribute::LinkLayerAddress(bytes) => hardware = <[u8; 6]>::try_from(bytes.as_slice()).ok(),
            _ => {}
        }
    }
    if message.header.state != NeighbourState::Permanent {
        return None;
    }
    Some((address?, hardware?))
}

/// Makes packets from these ranges use [`PODS_TO_NODES_TABLE`] first, and no others.
pub async fn set_rules(handle: &Handle, wanted: &BTreeSet<IpCidr>) -> Result<(), NetworkError> {
    let failed = || netlink("cannot change the routing rules for pods");
    let mut missing = wanted.clone();
    for version in [IpVersion::V4, IpVersion::V6] {
        let known: Vec<RuleMessage> = handle.rule().get(version).execute().try_collect().await.map_err(failed())?;
        for rule in known.into_iter().filter(|rule| rule.header.table == PODS_TO_NODES_TABLE) {
            let source = rule.attributes.iter().find_map(|attribute| match attribute {
                RuleAttribute::Source(address) => IpCidr::new(*address, rule.header.src_len),
                _ => None,
            });
            if !source.is_some_and(|source| missing.remove(&source)) {
                handle.rule().del(rule).execute().await.or_else(ignore(&[libc::ENOENT])).map_err(failed())?;
            }
        }
    }
    for range in missing {
        let request = handle.rule().add().table_id(u32::from(PODS_TO_NODES_TABLE)).action(RuleAction::ToTable);
        match range.first() {
            IpAddr::V4(address) => request.v4().source_prefix(address, range.prefix_length()).execute().await,
            IpAddr::V6(address) => request.v6().source_prefix(address, range.prefix_length()).execute().await,
        }
        .map_err(failed())?;
    }
    Ok(())
}
