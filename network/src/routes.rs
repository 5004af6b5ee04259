//! The routes of the pod network. Only those that differ from the wanted ones are changed.

use std::{
    collections::BTreeSet,
    net::{IpAddr, Ipv4Addr, Ipv6Addr},
};

use futures::TryStreamExt;
use rtnetlink::{
    Handle, RouteMessageBuilder,
    packet_route::{
        AddressFamily,
        route::{RouteAddress, RouteAttribute, RouteFlags, RouteHeader, RouteMessage, RouteProtocol, RouteScope, RouteType},
    },
};
use trireme_containers::network::NetworkError;
use trireme_primitives::ip_cidr::IpCidr;

use super::netlink::{ignore, netlink};

/// Marks our routes, so that the routes of other programs stay.
const OUR_ROUTES: RouteProtocol = RouteProtocol::Other(84);

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Route {
    pub table: u8,
    pub destination: IpCidr,
    pub next_hop: NextHop,
    /// The source address of the node's own connections.
    pub source: Option<IpAddr>,
}

/// Where a route leads to.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum NextHop {
    /// The other end of this interface.
    Interface(u32),
    /// A node in the same subnet.
    Neighbour(IpAddr),
    /// A node in another subnet, through the tunnel interface.
    Tunnel { interface: u32, gateway: IpAddr },
    /// Connections fail at once.
    Nowhere,
}

impl Route {
    /// A route in the main table.
    pub fn new(destination: IpCidr, next_hop: NextHop, source: Option<IpAddr>) -> Route {
        Route { table: RouteHeader::RT_TABLE_MAIN, destination, next_hop, source }
    }

    fn message(&self) -> Result<RouteMessage, NetworkError> {
        let build = || {
            let mut route = RouteMessageBuilder::<IpAddr>::new()
                .destination_prefix(self.destination.first(), self.destination.prefix_length())?
                .table_id(u32::from(self.table))
                .protocol(OUR_ROUTES);
            route = match self.next_hop {
                NextHop::Interface(index) if self.destination.is_ipv4() => route.output_interface(index).scope(RouteScope::Link),
                NextHop::Interface(index) => route.output_interface(index),
                NextHop::Neighbour(gateway) => route.gateway(gateway)?,
                NextHop::Tunnel { interface, gateway } => route.gateway(gateway)?.output_interface(interface).onlink(),
                NextHop::Nowhere => route.kind(RouteType::Unreachable),
            };
            match self.source {
                Some(source) => route.pref_source(source).map(RouteMessageBuilder::build),
                None => Ok(route.build()),
            }
        };
        build().map_err(|error| NetworkError::Invalid(format!("cannot create a route to {}: {error}", self.destination)))
    }

    /// Returns `None` for a route that this module does not make.
    fn of_message(message: &RouteMessage) -> Option<Route> {
        let mut destination = None;
        let mut gateway = None;
        let mut interface = None;
        let mut source = None;
        for attribute in &message.attributes {
            match attribute {
                RouteAttribute::Destination(address) => destination = ip_address(address),
                RouteAttribute::Gateway(address) => gateway = ip_address(address),
                RouteAttribute::PrefSource(address) => source = ip_address(address),
                RouteAttribute::Oif(index) => interface = Some(*index),
                _ => {}
            }
        }
        let next_hop = match (gateway, interface) {
            _ if message.header.kind == RouteType::Unreachable => NextHop::Nowhere,
            (Some(gateway), Some(interface)) if message.header.flags.contains(RouteFlags::Onlink) => {
                NextHop::Tunnel { interface, gateway }
            }
            (Some(gateway), _) => NextHop::Neighbour(gateway),
            (None, Some(interface)) => NextHop::Interface(interface),
            (None, None) => return None,
        };
        let destination = IpCidr::new(destination?, message.header.destination_prefix_length)?;
        Some(Route { table: message.header.table, destination, next_hop, source })
    }
}

fn ip_address(address: &RouteAddress) -> Option<IpAddr> {
    match address {
        RouteAddress::Inet(address) => Some(IpAddr::V4(*address)),
        RouteAddress::Inet6(address) => Some(IpAddr::V6(*address)),
        _ => None,
    }
}

/// IPv4 first.
async fn list(handle: &Handle) -> Result<Vec<RouteMessage>, NetworkError> {
    let mut all = Vec::new();
    for query in [RouteMessageBuilder::<Ipv4Addr>::new().build(), RouteMessageBuilder::<Ipv6Addr>::new().build()] {
        let known: Vec<RouteMessage> =
            handle.route().get(query).execute().try_collect().await.map_err(netlink("cannot read the routes"))?;
        all.extend(known);
    }
    Ok(all)
}

/// A route that the machine has without Trireme.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct MachineRoute {
    pub destination: IpCidr,
    /// `None` for a route with several next hops.
    pub interface: Option<u32>,
}

impl MachineRoute {
    pub fn is_default(&self) -> bool {
        self.destination.prefix_length() == 0
    }
}

/// The routes of the main table that are not ours, IPv4 first.
pub async fn of_machine(handle: &Handle) -> Result<Vec<MachineRoute>, NetworkError> {
    let mut routes = Vec::new();
    for RouteMessage { header, attributes, .. } in list(handle).await? {
        if header.protocol == OUR_ROUTES || header.table != RouteHeader::RT_TABLE_MAIN || header.kind != RouteType::Unicast {
            continue;
        }
        let mut first = if header.address_family == AddressFamily::Inet {
            IpAddr::from(Ipv4Addr::UNSPECIFIED)
        } else {
            IpAddr::from(Ipv6Addr::UNSPECIFIED)
        };
        let mut interface = None;
        for attribute in &attributes {
            match attribute {
                RouteAttribute::Destination(address) => first = ip_address(address).unwrap_or(first),
                RouteAttribute::Oif(index) => interface = Some(*index),
                _ => {}
            }
        }
        if let Some(destination) = IpCidr::new(first, header.destination_prefix_length) {
            routes.push(MachineRoute { destination, interface });
        }
    }
    Ok(routes)
}

/// Adds the route, or replaces the one to the same destination.
pub async fn add(handle: &Handle, route: &Route) -> Result<(), NetworkError> {
    let request = handle.route().add(route.message()?).replace();
    request.execute().await.map_err(netlink(format!("cannot set the route to {}", route.destination)))
}

/// Makes `wanted` our only routes. Returns how many were changed.
pub async fn apply(handle: &Handle, wanted: &BTreeSet<Route>) -> Result<usize, NetworkError> {
    let mut missing = wanted.clone();
    let mut stale = Vec::new();
    for message in list(handle).await?.into_iter().filter(|message| message.header.protocol == OUR_ROUTES) {
        match Route::of_message(&message) {
            Some(route) if missing.remove(&route) => {}
            route => stale.push((route, message)),
        }
    }
    // A new route replaces the stale one to the same destination, so that no packet finds none.
    let replaced: BTreeSet<_> = missing.iter().map(|route| (route.table, route.destination)).collect();
    stale.retain(|(route, _)| !route.is_some_and(|route| replaced.contains(&(route.table, route.destination))));
    let changes = missing.len() + stale.len();
    let mut result = Ok(changes);
    // Continue after an error: one unreachable node must not affect the routes to others.
    for route in &missing {
        if let Err(error) = add(handle, route).await {
            result = Err(error);
        }
    }
    for (_, message) in stale {
        // A route disappears with its interface.
        let deleted = handle.route().del(message).execute().await.or_else(ignore(&[libc::ESRCH, libc::ENODEV]));
        if let Err(error) = deleted {
            result = Err(netlink("cannot remove a route")(error));
        }
    }
    result
}
