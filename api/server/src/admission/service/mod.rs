//! Allocates the cluster IPs and node ports of Services. Each allocation is a key in the store. The transaction that writes the
//! Service also writes the key, on the condition that it does not exist. So two Services can never have the same address or port,
//! and removing a Service releases them.
//!
//! `trireme_kinds::builtin::networking::service` decides which values a Service keeps, drops or needs.

pub mod cidrs;
pub mod ip_addresses;
pub mod node_ports;
pub mod ranges;

use std::{
    collections::{BTreeSet, HashMap, HashSet},
    net::IpAddr,
};

use async_trait::async_trait;
use serde_json::Value;
use trireme_kinds::{
    builtin::networking::service::{
        service_type::{is_headless, is_health_checked, needs_cluster_ip, needs_node_ports},
        set_ip_families,
    },
    names::BuiltIn,
    registry::{Part, Resource},
    status::Status,
};
use trireme_primitives::{field::FieldError, ip_family::IpFamily};
use trireme_schema::json::Json;
use trireme_storage::model::{Compare, Operation, Revision};

use self::{
    cidrs::ServiceCidrs,
    node_ports::NodePortRange,
    ranges::{
        OpenRange, address_key, address_object_key, free_address, free_port, is_address_taken, is_taken, open_ranges, port_key,
    },
};
use super::plugin::{Draft, Plugin};
use crate::{
    admission::plugin::WriteRequest,
    objects::{Objects, keys, target::TransactionExtras},
};

pub struct ServiceAllocator {
    pub configured: ServiceCidrs,
    pub node_ports: NodePortRange,
}

#[async_trait]
impl Plugin for ServiceAllocator {
    fn handles(&self, resource: &Resource) -> bool {
        resource.is(BuiltIn::Services)
    }

    /// Checks the addresses and the ports that the client has chosen, and allocates the missing ones.
    async fn allocate(&self, write: &WriteRequest<'_>, draft: &mut Draft<'_>) -> Result<(), Status> {
        if draft.part != Part::Main {
            return Ok(());
        }
        let objects = write.objects;
        let spec = draft.object.place("spec");
        let old = &draft.old.unwrap_or(&Value::Null)["spec"];
        let held = Allocations::from_spec(old);
        let ranges = open_ranges(objects, &self.configured);
        let mut errors = set_ip_families(spec, old, &self.configured.families());
        if errors.is_empty() && needs_cluster_ip(spec) {
            errors = check_addresses(objects, spec, &held, &ranges).await?;
            errors.extend(check_ports(objects, self.node_ports, spec, &held).await?);
        }
        if !errors.is_empty() {
            return Err(Status::invalid(&write.target.resource, &write.target.name, &errors));
        }
        if needs_cluster_ip(spec) && !is_headless(spec) {
            allocate_addresses(write, spec, &ranges, self.configured.kubernetes_service()).await?;
        }
        allocate_ports(objects, self.node_ports, spec, draft.old).await?;
        let wanted = Allocations::from_spec(spec);
        draft.extras.extend(wanted.without(&held).acquire(write, &ranges));
        draft.extras.extend(held.without(&wanted).release());
        Ok(())
    }

    async fn release(&self, _: &WriteRequest<'_>, service: &Value) -> Result<TransactionExtras, Status> {
        Ok(Allocations::from_spec(&service["spec"]).release())
    }
}

/// The keys that allocate the addresses and node ports of a Service. The value of each is the Service's path.
pub fn allocation_keys(service: &Value) -> Vec<String> {
    Allocations::from_spec(&service["spec"]).keys().collect()
}

/// The addresses and node ports of one Service.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
struct Allocations {
    addresses: BTreeSet<IpAddr>,
    ports: BTreeSet<i64>,
}

impl Allocations {
    fn from_spec(spec: &Value) -> Self {
        if !needs_cluster_ip(spec) {
            return Self::default();
        }
        let addresses = spec["clusterIPs"].texts().chain(spec["clusterIP"].as_str()).filter_map(|address| address.parse().ok());
        let ports = spec["ports"].items().iter().map(|port| &port["nodePort"]).chain([&spec["healthCheckNodePort"]]);
        Self { addresses: addresses.collect(), ports: ports.filter_map(Value::as_i64).collect() }
    }

    fn without(&self, other: &Self) -> Self {
        Self { addresses: &self.addresses - &other.addresses, ports: &self.ports - &other.ports }
    }

    fn keys(&self) -> impl Iterator<Item = String> {
        self.addresses.iter().copied().map(address_key).chain(self.ports.iter().copied().map(port_key))
    }

    fn acquire(&self, write: &WriteRequest<'_>, ranges: &[OpenRange]) -> TransactionExtras {
        let owner = keys::object_path(write.target.namespace.as_deref(), &write.target.name);
        let mut extras = TransactionExtras {
            compares: self.keys().map(|key| Compare::mod_revision(key, Revision::default())).collect(),
            operations: self.keys().map(|key| Operation::put(key, owner.clone())).collect(),
        };
        for &address in &self.addresses {
            extras.extend(ip_addresses::put(write.objects, address, &owner, Revision::default()));
            extras
                .compares
                .extend(ranges.iter().find(|range| range.addresses.contains(address)).and_then(|range| range.guard.clone()));
        }
        extras
    }

    fn release(&self) -> TransactionExtras {
        let keys = self.keys().chain(self.addresses.iter().copied().map(address_object_key));
        TransactionExtras { compares: Vec::new(), operations: keys.map(Operation::delete).collect() }
    }
}

/// Checks that the addresses that the client has chosen are in a range and free.
async fn check_addresses(
    objects: &Objects,
    spec: &Value,
    held: &Allocations,
    ranges: &[OpenRange],
) -> Result<Vec<FieldError>, Status> {
    for address in Allocations::from_spec(spec).without(held).addresses {
        let why = if !ranges.iter().any(|range| range.addresses.contains(address)) {
            "the provided network does not match the current range"
        } else if is_address_taken(objects, address).await? {
            "provided IP is already allocated"
        } else {
            continue;
        };
        let why = format!("failed to allocate IP {address}: {why}");
        return Ok(vec![FieldError::invalid("spec.clusterIPs", spec["clusterIPs"].clone(), why)]);
    }
    Ok(Vec::new())
}

/// The same for node ports. Like Kubernetes, it reports only the first error.
async fn check_ports(
    objects: &Objects,
    range: NodePortRange,
    spec: &Value,
    held: &Allocations,
) -> Result<Option<FieldError>, Status> {
    let ports = spec["ports"].items();
    for position in 0..=ports.len() {
        let (path, port) = match ports.get(position) {
            Some(port) => (format!("spec.ports[{position}].nodePort"), &port["nodePort"]),
            None => ("spec.healthCheckNodePort".to_owned(), &spec["healthCheckNodePort"]),
        };
        let Some(port) = port.as_i64().filter(|port| !held.ports.contains(port)) else { continue };
        if !range.contains(port) {
            let why = format!("provided port is not in the valid range. The range of valid ports is {range}");
            return Ok(Some(FieldError::invalid(path, port, why)));
        }
        if is_taken(objects, port_key(port)).await? || position < ports.len() && spec["healthCheckNodePort"] == port {
            return Ok(Some(FieldError::invalid(path, port, "provided port is already allocated")));
        }
    }
    Ok(None)
}

/// Allocates an address for each family that has none.
async fn allocate_addresses(
    write: &WriteRequest<'_>,
    spec: &mut Value,
    ranges: &[OpenRange],
    own_address: IpAddr,
) -> Result<(), Status> {
    let missing: Vec<_> =
        spec["ipFamilies"].texts().skip(spec["clusterIPs"].items().len()).filter_map(IpFamily::from_name).collect();
    for family in missing {
        let address = free_address(write.objects, ranges, family, own_address).await?.ok_or_else(|| {
            let name = &write.target.name;
            Status::internal(format!(
                "Internal error occurred: failed to allocate a serviceIP for Service {name:?}: range is full"
            ))
        })?;
        spec.push("clusterIPs", address.to_string());
        spec.set_default("clusterIP", address.to_string());
    }
    Ok(())
}

async fn allocate_ports(objects: &Objects, range: NodePortRange, spec: &mut Value, old: Option<&Value>) -> Result<(), Status> {
    let mut own = Allocations::from_spec(spec).ports;
    if needs_node_ports(spec) {
        let mut assigned = AssignedPorts::default();
        for port in spec["ports"].items().iter() {
            assigned.add(port);
        }
        for port in spec.items_mut("ports").iter_mut().filter(|port| !port.has("nodePort")) {
            // As in Kubernetes, only a new Service shares numbers.
            let number = match assigned.shared_number(port) {
                Some(number) if old.is_none() => number,
                _ => free_port(objects, range, &own).await?,
            };
            own.insert(number);
            port.set("nodePort", number);
            assigned.add(port);
        }
    }
    if is_health_checked(spec) && !spec.has("healthCheckNodePort") {
        spec.set("healthCheckNodePort", free_port(objects, range, &own).await?);
    }
    Ok(())
}

/// The ports of a Service that already have a node port.
#[derive(Default)]
struct AssignedPorts {
    /// The first node port of each of the Service's ports.
    by_port: HashMap<i64, i64>,
    /// Protocols and node ports.
    used: HashSet<(String, i64)>,
}

impl AssignedPorts {
    fn add(&mut self, port: &Value) {
        let Some(number) = port["nodePort"].as_i64() else { return };
        self.by_port.entry(port["port"].int()).or_insert(number);
        self.used.insert((port["protocol"].text().to_owned(), number));
    }

    /// The node port of the same port with another protocol. DNS, for example, has one number for TCP and UDP.
    fn shared_number(&self, wanted: &Value) -> Option<i64> {
        let number = *self.by_port.get(&wanted["port"].int())?;
        (!self.used.contains(&(wanted["protocol"].text().to_owned(), number))).then_some(number)
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn allocations_are_read_from_the_spec() {
        let node_port = json!({
            "type": "NodePort", "clusterIP": "10.96.0.9", "clusterIPs": ["10.96.0.9", "fd00::9"],
            "ports": [{ "port": 80, "nodePort": 30001 }, { "port": 1 }],
        });
        let allocations = Allocations::from_spec(&node_port);
        assert_eq!(allocations.addresses, BTreeSet::from(["10.96.0.9".parse().unwrap(), "fd00::9".parse().unwrap()]));
        assert_eq!(allocations.ports, BTreeSet::from([30001]));
        assert_eq!(Allocations::from_spec(&json!({ "clusterIP": "None", "clusterIPs": ["None"] })), Allocations::default());
    }

    #[test]
    fn protocols_share_the_number_of_a_port() {
        let ports = json!([
            { "port": 53, "protocol": "TCP", "nodePort": 30053 }, { "port": 53, "protocol": "UDP" }, { "port": 54, "protocol": "UDP" },
            { "port": 53, "protocol": "SCTP" }, { "port": 99, "protocol": "SCTP", "nodePort": 30053 },
        ]);
        let mut assigned = AssignedPorts::default();
        for port in ports.items().iter() {
            assigned.add(port);
        }
        assert_eq!(assigned.shared_number(&ports[1]), Some(30053));
        assert_eq!(assigned.shared_number(&ports[2]), None);
        assert_eq!(assigned.shared_number(&ports[3]), None, "another port has the number with this protocol");
    }
}
