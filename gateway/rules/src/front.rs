//! How clients reach the gateway. Each IngressClass and each Gateway has a front: a Service whose endpoints are the gateways of
//! the nodes, at ports that only this front has.

use std::{
    collections::{BTreeMap, BTreeSet},
    net::IpAddr,
};

use k8s_openapi::apimachinery::pkg::apis::meta::v1::ObjectMeta;
use sha2::{Digest, Sha256};
use trireme_controlloop::{
    ObjectKey,
    meta::{annotation, controller_of},
};
use trireme_primitives::names::is_dns1035_label;

use crate::{
    class_annotations::{HOST_PORT_NAMESPACES, HOST_PORTS},
    error::FrontError,
    inputs::Inputs,
    names::FIRST_GATEWAY_PORT,
    subject::Subject,
    table::Port,
};

/// For a class without the annotation, in a cluster without load balancers.
const DEFAULT_HOST_PORTS: [u16; 2] = [80, 443];
/// The limit of a Gateway's status.
const SHOWN_ADDRESSES: usize = 16;

#[derive(Clone, Debug)]
pub struct Front {
    pub service: ObjectKey,
    pub owner: Subject,
    /// `None` behind a load balancer.
    pub host_ports: Option<BTreeSet<u16>>,
    /// The internal port for each public one.
    pub ports: BTreeMap<u16, u16>,
    pub labels: BTreeMap<String, String>,
    pub annotations: BTreeMap<String, String>,
    /// The front whose ports on the nodes, and whose hosts, this one takes over.
    pub(crate) predecessor: Option<String>,
}

/// An IP address or the name of a cloud's load balancer.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Address {
    Ip(String),
    Hostname(String),
}

impl Front {
    /// # Errors
    /// When an annotation of the class is invalid or excludes the owner, or another Service has the name.
    pub(crate) fn new(service: ObjectKey, owner: Subject, class: &ObjectMeta, inputs: &Inputs) -> Result<Front, FrontError> {
        // The Service of an earlier owner with the same name is about to be deleted.
        if let Some(found) = inputs.services.get(&service)
            && !controller_of(&found.metadata).is_some_and(|it| it.kind == owner.kind && it.name == owner.name)
        {
            return Err(FrontError::ServiceNameTaken(service));
        }
        let host_ports: Option<BTreeSet<u16>> = match annotation(class, HOST_PORTS).map(str::trim) {
            None if inputs.has_load_balancers => None,
            None => Some(DEFAULT_HOST_PORTS.into()),
            Some("") => None,
            Some(list) => {
                let ports: Result<_, _> = list.split(',').map(|port| port.trim().parse()).collect();
                Some(ports.map_err(|_| FrontError::InvalidHostPorts(list.to_owned()))?)
            }
        };
        if host_ports.is_some()
            && let Some(namespace) = &owner.namespace
            && let Some(allowed) = annotation(class, HOST_PORT_NAMESPACES)
            && !allowed.split(',').any(|name| name.trim() == namespace)
        {
            return Err(FrontError::NamespaceNotAllowed);
        }
        Ok(Front {
            service,
            owner,
            host_ports,
            ports: BTreeMap::new(),
            labels: BTreeMap::new(),
            annotations: BTreeMap::new(),
            predecessor: None,
        })
    }

    pub(crate) fn may_use_host_port(&self, public: u16) -> bool {
        self.host_ports.as_ref().is_some_and(|allowed| allowed.contains(&public))
    }

    /// Empty on the ports of the nodes.
    pub(crate) fn balancer_addresses(&self, inputs: &Inputs) -> Vec<IpAddr> {
        let addresses = if self.host_ports.is_some() { Vec::new() } else { self.addresses(inputs) };
        addresses.iter().filter_map(|address| if let Address::Ip(text) = address { text.parse().ok() } else { None }).collect()
    }

    pub(crate) fn addresses(&self, inputs: &Inputs) -> Vec<Address> {
        if self.host_ports.is_some() {
            return inputs.node_addresses.iter().take(SHOWN_ADDRESSES).map(|address| Address::Ip(address.to_string())).collect();
        }
        let service = inputs.services.get(&self.service);
        let balancer = service.and_then(|service| service.status.as_ref()?.load_balancer.as_ref()?.ingress.as_ref());
        let addresses = balancer.into_iter().flatten();
        let addresses =
            addresses.filter_map(|it| it.ip.clone().map(Address::Ip).or_else(|| it.hostname.clone().map(Address::Hostname)));
        addresses.take(SHOWN_ADDRESSES).collect()
    }
}

/// `prefix-name`, if that is a valid name of a Service. Otherwise a part of it, with a hash.
pub(crate) fn service_name(prefix: &str, name: &str) -> String {
    let whole = format!("{prefix}-{name}");
    if is_dns1035_label(&whole).is_empty() {
        return whole;
    }
    let start: String = whole.replace('.', "-").chars().take(52).collect();
    let hash: String = Sha256::digest(name)[..5].iter().map(|byte| format!("{byte:02x}")).collect();
    format!("{start}-{hash}")
}

/// Gives out the ports of the nodes.
pub(crate) struct Ports {
    internal: BTreeMap<(String, u16), u16>,
    taken: BTreeSet<u16>,
    /// The front that has each host port. It keeps it while it is in the table.
    on_host: BTreeMap<u16, String>,
}

impl Ports {
    pub fn new(inputs: &Inputs) -> Ports {
        let stored = &inputs.claims.ports;
        Ports {
            internal: stored.iter().map(|port| ((port.front.clone(), port.public), port.internal)).collect(),
            taken: stored.iter().map(|port| port.internal).collect(),
            on_host: stored.iter().filter(|port| port.is_on_host).map(|port| (port.public, port.front.clone())).collect(),
        }
    }

    pub fn is_on_host_for(&self, public: u16, front: &Front) -> bool {
        self.on_host.get(&public) == Some(&front.service.to_string())
    }

    /// Frees the nodes' ports of the front that has `public`, if its name starts with `prefix`. Returns that name.
    pub fn release_host_ports(&mut self, public: u16, prefix: &str) -> Option<String> {
        let holder = self.on_host.get(&public).filter(|holder| holder.starts_with(prefix))?.clone();
        self.on_host.retain(|_, front| *front != holder);
        Some(holder)
    }

    /// Adds a port to a front.
    pub fn open(&mut self, front: &mut Front, public: u16) -> Result<Port, FrontError> {
        let name = front.service.to_string();
        if let Some(allowed) = &front.host_ports {
            if !allowed.contains(&public) || public >= FIRST_GATEWAY_PORT {
                return Err(FrontError::HostPortNotAllowed(public));
            }
            let holder = self.on_host.entry(public).or_insert_with(|| name.clone());
            if *holder != name {
                return Err(FrontError::HostPortTaken { port: public, holder: holder.clone() });
            }
        }
        let key = (name.clone(), public);
        let internal = match self.internal.get(&key) {
            Some(internal) => *internal,
            None => self.free_port(&key).ok_or(FrontError::NoFreePort)?,
        };
        self.internal.insert(key, internal);
        self.taken.insert(internal);
        front.ports.insert(public, internal);
        Ok(Port { front: name, public, internal, is_on_host: front.host_ports.is_some(), ..Port::default() })
    }

    /// The search starts at a hash, so that a new front rarely gets the port of one that was just deleted.
    fn free_port(&self, key: &(String, u16)) -> Option<u16> {
        let hash = Sha256::digest(format!("{key:?}"));
        let start = FIRST_GATEWAY_PORT + u16::from_be_bytes([hash[0], hash[1]]) % (u16::MAX - FIRST_GATEWAY_PORT);
        (start..=u16::MAX).chain(FIRST_GATEWAY_PORT..start).find(|port| !self.taken.contains(port))
    }
}
