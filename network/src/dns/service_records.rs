//! The records of one Service and of its endpoints. No I/O.

use std::{net::IpAddr, rc::Rc};

use hickory_proto::rr::{
    Name, RData, Record, RecordType,
    rdata::{A, AAAA, SRV},
};

use super::{
    domain::{Domain, TTL},
    source::{Endpoint, NameTarget, Port},
    zone::Zone,
};
use crate::avoided::Reach;

/// More records do not fit into the 64 KiB of a response.
const MAX_RECORDS: usize = 4096;

/// Answers, and records that belong to them.
#[derive(Debug, Default)]
pub struct Records {
    pub answers: Vec<Record>,
    pub additionals: Vec<Record>,
}

impl Records {
    pub const NONE: Records = Records { answers: Vec::new(), additionals: Vec::new() };
}

/// Which part of a Service a name stands for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ServicePart<'a> {
    Whole,
    Endpoint(&'a str),
    /// `_name._protocol`
    Port {
        name: &'a str,
        protocol: &'a str,
    },
}

impl<'a> ServicePart<'a> {
    /// `labels` are the labels below the Service's name, from the right to the left.
    pub fn parse(labels: &[&'a str]) -> Option<ServicePart<'a>> {
        match labels {
            [] => Some(ServicePart::Whole),
            [endpoint] => Some(ServicePart::Endpoint(endpoint)),
            [protocol, name] => Some(ServicePart::Port { name: name.strip_prefix('_')?, protocol: protocol.strip_prefix('_')? }),
            _ => None,
        }
    }

    fn includes_endpoint(self, name: &str) -> bool {
        if let ServicePart::Endpoint(wanted) = self { wanted == name } else { true }
    }

    fn includes_port(self, port: &Port) -> bool {
        if let ServicePart::Port { name, protocol } = self { port.name == name && port.protocol == protocol } else { true }
    }
}

/// An address at which clients reach a Service.
struct ServiceAddress<'a> {
    /// The name of the endpoint with this address. `None` for a cluster IP.
    endpoint: Option<&'a str>,
    address: IpAddr,
    /// The ports that the question is about.
    ports: Rc<[u16]>,
}

/// The addresses that `part` of a Service stands for.
fn service_addresses<'a>(
    zone: &'a Zone,
    key: &'a str,
    part: ServicePart<'a>,
) -> Box<dyn Iterator<Item = ServiceAddress<'a>> + 'a> {
    let included = move |ports: &[Port]| {
        let numbers: Rc<[u16]> = ports.iter().filter(|port| part.includes_port(port)).map(|port| port.number).collect();
        Some(numbers).filter(|numbers| !numbers.is_empty() || !matches!(part, ServicePart::Port { .. }))
    };
    match zone.service(key).map(|service| (&service.target, &service.ports)) {
        Some((NameTarget::Addresses(addresses), ports)) if !matches!(part, ServicePart::Endpoint(_)) => Box::new(
            addresses
                .iter()
                .filter_map(move |address| Some(ServiceAddress { endpoint: None, address: *address, ports: included(ports)? })),
        ),
        _ => {
            let worst_reach = worst_useful_reach(zone, key, part);
            let is_included = move |endpoint: &&Endpoint| {
                part.includes_endpoint(&endpoint.name) && zone.avoided.reach(None, endpoint.address) <= worst_reach
            };
            Box::new(zone.slices(key).flat_map(move |slice| {
                let ports = included(&slice.ports);
                slice.endpoints.iter().filter(is_included).filter_map(move |endpoint| {
                    Some(ServiceAddress { endpoint: Some(&endpoint.name), address: endpoint.address, ports: ports.clone()? })
                })
            }))
        }
    }
}

/// A name that stands for any pod leads only to those that this node reaches best.
fn worst_useful_reach(zone: &Zone, key: &str, part: ServicePart<'_>) -> Reach {
    if matches!(part, ServicePart::Endpoint(_)) || zone.service(key).is_some_and(|service| service.names_all_pods) {
        return Reach::Silent;
    }
    let endpoints = zone.slices(key).flat_map(|slice| &slice.endpoints);
    zone.avoided.worst_useful_reach(endpoints.map(|endpoint| zone.avoided.reach(None, endpoint.address))).unwrap_or(Reach::Silent)
}

/// The records of a type for `part` of a Service. `None` if there is no such part. A headless Service without ready endpoints
/// does not exist either (2.4.1 in the specification).
pub fn service_records(
    domain: &Domain,
    zone: &Zone,
    owner: &Name,
    key: &str,
    part: ServicePart<'_>,
    kind: RecordType,
) -> Option<Records> {
    let mut targets = service_addresses(zone, key, part).peekable();
    targets.peek()?;
    if kind == RecordType::SRV {
        return Some(port_records(domain, owner, key, targets));
    }
    let addresses = targets.map(|target| target.address).filter(|address| is_asked_for(kind, *address));
    let mut addresses: Vec<IpAddr> = addresses.take(MAX_RECORDS).collect();
    // An endpoint that moves to another slice is in both for a moment.
    addresses.sort_unstable();
    addresses.dedup();
    Some(Records { answers: addresses_of(owner, &addresses), additionals: Vec::new() })
}

/// A record for each port at each name, and the addresses of these names.
fn port_records<'a>(domain: &Domain, owner: &Name, key: &str, targets: impl Iterator<Item = ServiceAddress<'a>>) -> Records {
    let mut ports: Vec<(Option<&str>, u16)> = Vec::new();
    let mut addresses: Vec<(Option<&str>, IpAddr)> = Vec::new();
    for target in targets.filter(|target| !target.ports.is_empty()) {
        let room = MAX_RECORDS - ports.len();
        if room == 0 {
            break;
        }
        ports.extend(target.ports.iter().take(room).map(|port| (target.endpoint, *port)));
        addresses.push((target.endpoint, target.address));
    }
    // As in CoreDNS, all records together have a weight of about 100.
    let weight = u16::try_from(100 / ports.len().max(1)).unwrap_or_default().max(1);
    ports.sort_unstable();
    ports.dedup();
    addresses.sort_unstable();
    addresses.dedup();
    let name = |endpoint: Option<&str>| match endpoint {
        None => domain.service_name(key),
        Some(endpoint) => domain.service_name(&format!("{endpoint}.{key}")),
    };
    let record = |(endpoint, port): (Option<&str>, u16)| {
        Some(Record::from_rdata(owner.clone(), TTL, RData::SRV(SRV::new(0, weight, port, name(endpoint)?))))
    };
    Records {
        answers: ports.into_iter().filter_map(record).collect(),
        additionals: addresses
            .into_iter()
            .filter_map(|(endpoint, address)| Some(address_record(&name(endpoint)?, address)))
            .collect(),
    }
}

/// The addresses of the family that a question of this type asks for.
pub fn address_records(owner: &Name, kind: RecordType, addresses: &[IpAddr]) -> Vec<Record> {
    addresses.iter().filter(|address| is_asked_for(kind, **address)).map(|address| address_record(owner, *address)).collect()
}

fn is_asked_for(kind: RecordType, address: IpAddr) -> bool {
    kind == if address.is_ipv4() { RecordType::A } else { RecordType::AAAA }
}

/// The addresses of both families.
pub fn addresses_of(owner: &Name, addresses: &[IpAddr]) -> Vec<Record> {
    addresses.iter().map(|address| address_record(owner, *address)).collect()
}

fn address_record(owner: &Name, address: IpAddr) -> Record {
    let data = match address {
        IpAddr::V4(address) => RData::A(A(address)),
        IpAddr::V6(address) => RData::AAAA(AAAA(address)),
    };
    Record::from_rdata(owner.clone(), TTL, data)
}
