//! Answers questions from the zone, after the specification "Kubernetes DNS-Based Service Discovery" 1.1.0, and like CoreDNS (its
//! plugin `kubernetes`) where the specification says nothing. No I/O.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

use hickory_proto::rr::{
    Name, RData, Record, RecordType,
    rdata::{CNAME, NS, PTR, TXT},
};
use trireme_placement::federation::{CLUSTER_SET_DOMAIN, imported_name};
use trireme_primitives::dns_settings::Override;

use super::{
    domain::{Domain, TTL, lower_case},
    service_records::{Records, ServicePart, address_records, addresses_of, service_records},
    source::NameTarget,
    zone::{Zone, service_key},
};

const SCHEMA_VERSION: &str = "1.1.0";
/// As in the specification's example, in seconds.
const SCHEMA_VERSION_TTL: u32 = 28_800;
/// How many Services with an `externalName` may lead from one to the next.
const MAX_ALIASES: usize = 8;

/// What the zone knows about a question.
#[derive(Debug, Default)]
pub struct LookupResult {
    pub answers: Vec<Record>,
    pub additionals: Vec<Record>,
    pub end: LookupEnd,
}

/// Where the search for the name of a question ends.
#[derive(Debug, Default, PartialEq, Eq)]
pub enum LookupEnd {
    /// At a name that exists. Without answers, it has no records of this type.
    #[default]
    Found,
    /// At a name that does not exist.
    NoSuchName,
    /// At this name outside of the zone, which another server may know.
    Outside(Name),
}

/// What is at one name.
enum AtName {
    Records(Records),
    Alias(Name),
    NoSuchName,
    Outside,
}

impl AtName {
    /// The name exists and has no record of the type.
    const NO_DATA: AtName = AtName::Records(Records::NONE);

    fn records(answers: Vec<Record>) -> AtName {
        AtName::Records(Records { answers, additionals: Vec::new() })
    }

    fn alias(target: &str) -> AtName {
        Name::from_ascii(format!("{}.", target.trim_end_matches('.'))).map_or(AtName::NoSuchName, AtName::Alias)
    }

    fn exists(exists: bool) -> AtName {
        if exists { AtName::NO_DATA } else { AtName::NoSuchName }
    }
}

/// Looks for the records of a type at a name, and follows aliases within the zone.
pub fn lookup(domain: &Domain, zone: &Zone, name: &Name, kind: RecordType) -> LookupResult {
    let mut answer = LookupResult::default();
    let mut name = name.clone();
    for _ in 0..=MAX_ALIASES {
        match at_name(domain, zone, &name, kind) {
            AtName::Records(records) => {
                answer.answers.extend(records.answers);
                answer.additionals = records.additionals;
                return answer;
            }
            AtName::Alias(target) => {
                answer.answers.push(Record::from_rdata(name, TTL, RData::CNAME(CNAME(target.clone()))));
                if kind == RecordType::CNAME {
                    return answer;
                }
                name = target;
            }
            AtName::NoSuchName => return LookupResult { end: LookupEnd::NoSuchName, ..answer },
            AtName::Outside => return LookupResult { end: LookupEnd::Outside(name), ..answer },
        }
    }
    // The aliases lead in a circle.
    LookupResult { end: LookupEnd::NoSuchName, ..LookupResult::default() }
}

/// Finds what the zone has at one name, without following aliases. The administrator's overrides come first. Outside the
/// cluster's domain, only imported Services and reverse lookups are resolved here.
fn at_name(domain: &Domain, zone: &Zone, owner: &Name, kind: RecordType) -> AtName {
    let name = lower_case(owner);
    match zone.settings.find(&name) {
        Some(Override::Addresses(addresses)) => return AtName::records(address_records(owner, kind, addresses)),
        // A wildcard may cover its own target.
        Some(Override::Alias(target)) if target != name => return AtName::alias(&target),
        _ => {}
    }
    let Some(relative) = domain.relative(&name) else {
        if let Some(relative) = name.strip_suffix(CLUSTER_SET_DOMAIN).and_then(|rest| rest.strip_suffix(".svc.")) {
            return at_imported(domain, zone, owner, relative, kind);
        }
        return if kind == RecordType::PTR { at_address(domain, zone, owner) } else { AtName::Outside };
    };
    // From the right to the left.
    let labels: Vec<&str> = relative.rsplit('.').filter(|label| !label.is_empty()).collect();
    match labels.as_slice() {
        [] => at_apex(domain, zone, owner, kind),
        ["svc" | "pod" | "dns"] => AtName::NO_DATA,
        ["dns", "ns"] => AtName::records(address_records(owner, kind, zone.server_addresses())),
        ["dns-version"] if kind == RecordType::TXT => {
            let version = TXT::try_new(std::iter::once(SCHEMA_VERSION.as_bytes()));
            let record = version.map(|version| Record::from_rdata(owner.clone(), SCHEMA_VERSION_TTL, RData::TXT(version)));
            AtName::records(record.into_iter().collect())
        }
        ["dns-version"] => AtName::NO_DATA,
        ["svc" | "pod", namespace] => AtName::exists(zone.has_namespace(namespace)),
        ["pod", namespace, pod] => at_pod(zone, owner, namespace, pod, kind),
        // A name exists if one below it does (RFC 8020).
        ["svc", namespace, service, protocol] if protocol.starts_with('_') => {
            let key = service_key(namespace, service);
            let own = zone.service(&key).into_iter().flat_map(|service| &service.ports);
            let mut ports = own.chain(zone.slices(&key).flat_map(|slice| &slice.ports));
            AtName::exists(ports.any(|port| !port.name.is_empty() && port.protocol == protocol[1..]))
        }
        ["svc", namespace, service, below @ ..] => {
            let key = service_key(namespace, service);
            let Some(service) = zone.service(&key) else { return AtName::NoSuchName };
            let Some(part) = ServicePart::parse(below) else { return AtName::NoSuchName };
            match &service.target {
                NameTarget::Name(target) if part == ServicePart::Whole => AtName::alias(target),
                NameTarget::Name(_) => AtName::NoSuchName,
                NameTarget::Addresses(_) | NameTarget::Endpoints => {
                    service_records(domain, zone, owner, &key, part, kind).map_or(AtName::NoSuchName, AtName::Records)
                }
            }
        }
        _ => AtName::NoSuchName,
    }
}

/// `service.namespace.svc.clusterset.local` (KEP-1645). Another server may know the names that the federation has not imported.
fn at_imported(domain: &Domain, zone: &Zone, owner: &Name, relative: &str, kind: RecordType) -> AtName {
    let labels: Vec<&str> = relative.rsplit('.').collect();
    let [namespace, service, below @ ..] = labels.as_slice() else { return AtName::Outside };
    let key = service_key(namespace, &imported_name(service));
    if zone.service(&key).is_none() {
        return AtName::Outside;
    }
    // Its endpoints have no names, as most of them are in other clusters.
    let part = ServicePart::parse(below).filter(|part| !matches!(part, ServicePart::Endpoint(_)));
    let Some(mut records) = part.and_then(|part| service_records(domain, zone, owner, &key, part, kind)) else {
        return AtName::NoSuchName;
    };
    // The namespace, the Service, `svc` and the two labels of the domain.
    let whole = owner.trim_to(5);
    for answer in &mut records.answers {
        if let RData::SRV(port) = &mut answer.data {
            port.target = whole.clone();
        }
    }
    for address in &mut records.additionals {
        address.name = whole.clone();
    }
    AtName::Records(records)
}

fn at_apex(domain: &Domain, zone: &Zone, owner: &Name, kind: RecordType) -> AtName {
    match kind {
        RecordType::SOA => AtName::records(vec![domain.authority(zone.serial)]),
        RecordType::NS => AtName::Records(Records {
            answers: vec![Record::from_rdata(owner.clone(), TTL, RData::NS(NS(domain.name_server.clone())))],
            additionals: addresses_of(&domain.name_server, zone.server_addresses()),
        }),
        _ => AtName::NO_DATA,
    }
}

/// `10-0-0-7.namespace.pod`: the address in the name, whether there is such a pod or not (`pods insecure` in CoreDNS).
fn at_pod(zone: &Zone, owner: &Name, namespace: &str, pod: &str, kind: RecordType) -> AtName {
    let v4 = pod.replace('-', ".").parse::<Ipv4Addr>().map(IpAddr::V4);
    let address = v4.or_else(|_| pod.replace('-', ":").parse::<Ipv6Addr>().map(IpAddr::V6));
    match address {
        Ok(address) if zone.has_namespace(namespace) => AtName::records(address_records(owner, kind, &[address])),
        _ => AtName::NoSuchName,
    }
}

/// The names of the Services and endpoints at the address of a reverse name. Other servers may know the names of other addresses.
fn at_address(domain: &Domain, zone: &Zone, owner: &Name) -> AtName {
    let range = owner.parse_arpa_name().ok().filter(|range| range.prefix_len() == range.max_prefix_len());
    let Some(address) = range.map(|range| range.addr()) else { return AtName::Outside };
    let names: Vec<&str> = match zone.service_at(address) {
        Some(service) => vec![service],
        None => zone.endpoints_at(address).iter().map(String::as_str).collect(),
    };
    let names = names.into_iter().filter_map(|name| domain.service_name(name));
    let fixed = zone.settings.hosts.iter().filter(|(name, addresses)| !name.starts_with('*') && addresses.contains(&address));
    let names = names.chain(fixed.filter_map(|(name, _)| Name::from_ascii(format!("{name}.")).ok()));
    let records: Vec<Record> = names.map(|name| Record::from_rdata(owner.clone(), TTL, RData::PTR(PTR(name)))).collect();
    if records.is_empty() { AtName::Outside } else { AtName::records(records) }
}
