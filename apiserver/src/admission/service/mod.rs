//! Allocates the cluster IPs and node ports of Services. Each allocation is a key in the store. The transaction that writes the
//! Service also writes the key, on the condition that it does not exist. So two Services can never have the same address or port,
//! and removing a Service releases them.
//!
//! `trireme_api::kinds::service` decides which values a Service keeps, drops or needs.

mod ranges;

use std::{
    collections::{BTreeSet, HashMap, HashSet},
    net::IpAddr,
};

use k8s_openapi::api::core::v1::{ServicePort, ServiceSpec};
use serde_json::{Value, json};
use trireme_api::{field::FieldError, ip_family::IpFamily};
use trireme_kinds::{builtin::service::{
        service_type::{is_headless, is_health_checked, list, needs_cluster_ip, needs_node_ports, text},
        set_ip_families,
    }, status::Status};
use trireme_schema::{types};
use trireme_storage::model::{Compare, Operation, Revision};

use self::ranges::{NODE_PORTS, address_key, free_address, free_port, is_taken, port_key};
use crate::{
    ApiServer, keys,
    write::{Target, TransactionExtras},
};

/// The addresses and node ports of one Service.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
struct Allocations {
    addresses: BTreeSet<IpAddr>,
    ports: BTreeSet<u16>,
}

impl Allocations {
    fn of(spec: &ServiceSpec) -> Self {
        if !needs_cluster_ip(spec) {
            return Self::default();
        }
        let addresses =
            list(&spec.cluster_ips).iter().chain(&spec.cluster_ip).filter_map(|address| address.parse().ok()).collect();
        let node_ports = spec.ports.iter().flatten().map(|port| port.node_port);
        let ports = node_ports.chain([spec.health_check_node_port]).filter_map(positive).collect();
        Self { addresses, ports }
    }
}

fn positive(port: Option<i32>) -> Option<u16> {
    port.and_then(|port| u16::try_from(port).ok()).filter(|port| *port > 0)
}

fn spec_of(service: &Value) -> Result<ServiceSpec, Status> {
    let spec = service.get("spec").cloned().unwrap_or_else(|| json!({}));
    serde_json::from_value(spec).map_err(|error| Status::internal(format!("Internal error occurred: invalid Service: {error}")))
}

/// Checks the addresses and the ports that the client has chosen, and allocates the missing ones.
pub async fn allocate(
    server: &ApiServer,
    target: &Target,
    service: &mut Value,
    old: Option<&Value>,
) -> Result<TransactionExtras, Status> {
    let mut spec = spec_of(service)?;
    let old_spec = old.map(spec_of).transpose()?;
    let held = old_spec.as_ref().map(Allocations::of).unwrap_or_default();
    let mut errors = set_ip_families(&mut spec, old_spec.as_ref(), &server.service_cidrs.families());
    if errors.is_empty() {
        errors = check_requested(server, &spec, &held).await?;
    }
    if !errors.is_empty() {
        return Err(Status::invalid(&target.resource, &target.name, &errors));
    }
    if needs_cluster_ip(&spec) && !is_headless(&spec) {
        allocate_addresses(server, &mut spec).await?;
    }
    allocate_ports(server, &mut spec, old.is_none()).await?;
    let wanted = Allocations::of(&spec);
    service["spec"] = serde_json::to_value(&spec).map_err(|error| Status::internal(error.to_string()))?;
    types::omit_unset(service, &types::struct_name("", "v1", "Service"));
    Ok(changes(&held, &wanted, &keys::object_path(target.namespace.as_deref(), &target.name)))
}

/// The operations that turn the allocations `held` into `wanted`.
fn changes(held: &Allocations, wanted: &Allocations, owner: &str) -> TransactionExtras {
    let mut extras = TransactionExtras::default();
    let new_addresses = wanted.addresses.difference(&held.addresses).map(|address| address_key(*address));
    for key in new_addresses.chain(wanted.ports.difference(&held.ports).map(|port| port_key(*port))) {
        extras.compares.push(Compare::mod_revision(key.clone(), Revision::default()));
        extras.operations.push(Operation::put(key, owner.to_owned()));
    }
    let released = held.addresses.difference(&wanted.addresses).map(|address| address_key(*address));
    let released = released.chain(held.ports.difference(&wanted.ports).map(|port| port_key(*port)));
    extras.operations.extend(released.map(Operation::delete));
    extras
}

/// Releases the addresses and the ports of a removed Service.
pub fn release(service: &Value) -> TransactionExtras {
    let held = spec_of(service).map(|spec| Allocations::of(&spec)).unwrap_or_default();
    changes(&held, &Allocations::default(), "")
}

/// Checks that the addresses and the ports that the client has chosen are in range and free.
async fn check_requested(server: &ApiServer, spec: &ServiceSpec, held: &Allocations) -> Result<Vec<FieldError>, Status> {
    let mut errors = Vec::new();
    for address in Allocations::of(spec).addresses.difference(&held.addresses) {
        let refuse = |why: String| {
            let addresses = json!([address.to_string()]);
            FieldError::invalid("spec.clusterIPs", addresses, format!("failed to allocate IP {address}: {why}"))
        };
        // `set_ip_families` has refused addresses of families that the cluster does not have.
        let Some(range) = server.service_cidrs.of(IpFamily::of(*address)) else { continue };
        if !range.contains(*address) {
            let why = format!("the provided IP ({address}) is not in the valid range. The range of valid IPs is {range}");
            errors.push(refuse(why));
        } else if is_taken(server, address_key(*address)).await? {
            errors.push(refuse("provided IP is already allocated".to_owned()));
        }
    }
    let node_ports = spec.ports.iter().flatten().enumerate();
    let node_ports = node_ports.map(|(position, port)| (format!("spec.ports[{position}].nodePort"), port.node_port));
    for (path, port) in node_ports.chain([("spec.healthCheckNodePort".to_owned(), spec.health_check_node_port)]) {
        let Some(port) = positive(port).filter(|port| needs_cluster_ip(spec) && !held.ports.contains(port)) else { continue };
        if !NODE_PORTS.contains(&port) {
            let (first, last) = (NODE_PORTS.start(), NODE_PORTS.end());
            let why = format!("provided port is not in the valid range. The range of valid ports is {first}-{last}");
            errors.push(FieldError::invalid(path, port, why));
        } else if is_taken(server, port_key(port)).await? {
            errors.push(FieldError::invalid(path, port, "provided port is already allocated"));
        }
    }
    Ok(errors)
}

/// Allocates an address for each family that has none.
async fn allocate_addresses(server: &ApiServer, spec: &mut ServiceSpec) -> Result<(), Status> {
    let mut addresses = list(&spec.cluster_ips).to_vec();
    let missing = list(&spec.ip_families).iter().skip(addresses.len()).filter_map(|family| IpFamily::from_name(family));
    for range in missing.filter_map(|family| server.service_cidrs.of(family)) {
        addresses.push(free_address(server, range).await?.to_string());
    }
    spec.cluster_ip = addresses.first().cloned();
    spec.cluster_ips = Some(addresses);
    Ok(())
}

async fn allocate_ports(server: &ApiServer, spec: &mut ServiceSpec, is_new: bool) -> Result<(), Status> {
    let mut own = Allocations::of(spec).ports;
    if needs_node_ports(spec) {
        let ports = spec.ports.as_deref_mut().unwrap_or_default();
        let mut assigned = AssignedPorts::default();
        ports.iter().for_each(|port| assigned.add(port));
        for port in ports.iter_mut().filter(|port| positive(port.node_port).is_none()) {
            // As in Kubernetes, only a new Service shares numbers.
            let number = match assigned.shared_number(port).filter(|_| is_new) {
                Some(number) => number,
                None => free_port(server, &own).await?,
            };
            own.insert(number);
            port.node_port = Some(number.into());
            assigned.add(port);
        }
    }
    if is_health_checked(spec) && positive(spec.health_check_node_port).is_none() {
        spec.health_check_node_port = Some(free_port(server, &own).await?.into());
    }
    Ok(())
}

/// The ports of a Service that already have a node port.
#[derive(Default)]
struct AssignedPorts {
    /// Protocols and their node ports, by the Service's port.
    by_port: HashMap<i32, Vec<(String, u16)>>,
    used: HashSet<(String, u16)>,
}

impl AssignedPorts {
    fn add(&mut self, port: &ServicePort) {
        let Some(number) = positive(port.node_port) else { return };
        let assigned = (text(&port.protocol).to_owned(), number);
        self.by_port.entry(port.port).or_default().push(assigned.clone());
        self.used.insert(assigned);
    }

    /// The node port of the same port with another protocol. DNS, for example, has one number for TCP and UDP.
    fn shared_number(&self, wanted: &ServicePort) -> Option<u16> {
        let protocol = text(&wanted.protocol);
        let mut twins = self.by_port.get(&wanted.port)?.iter().filter(|(other, _)| other != protocol);
        let number = twins.next()?.1;
        (!self.used.contains(&(protocol.to_owned(), number))).then_some(number)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn spec(spec: Value) -> ServiceSpec {
        serde_json::from_value(spec).unwrap()
    }

    #[test]
    fn allocations_are_read_from_the_spec() {
        let node_port = json!({
            "type": "NodePort", "clusterIP": "10.96.0.9", "clusterIPs": ["10.96.0.9", "fd00::9"],
            "ports": [{ "port": 80, "nodePort": 30001 }, { "port": 1 }],
        });
        let allocations = Allocations::of(&spec(node_port));
        assert_eq!(allocations.addresses, BTreeSet::from(["10.96.0.9".parse().unwrap(), "fd00::9".parse().unwrap()]));
        assert_eq!(allocations.ports, BTreeSet::from([30001]));
        assert_eq!(Allocations::of(&spec(json!({ "clusterIP": "None", "clusterIPs": ["None"] }))), Allocations::default());
    }

    #[test]
    fn protocols_share_the_number_of_a_port() {
        let ports = spec(json!({ "ports": [
            { "port": 53, "protocol": "TCP", "nodePort": 30053 }, { "port": 53, "protocol": "UDP" }, { "port": 54, "protocol": "UDP" },
            { "port": 53, "protocol": "SCTP" }, { "port": 99, "protocol": "SCTP", "nodePort": 30053 },
        ]}))
        .ports
        .unwrap();
        let mut assigned = AssignedPorts::default();
        ports.iter().for_each(|port| assigned.add(port));
        assert_eq!(assigned.shared_number(&ports[1]), Some(30053));
        assert_eq!(assigned.shared_number(&ports[2]), None);
        assert_eq!(assigned.shared_number(&ports[3]), None, "another port has the number with this protocol");
    }
}
