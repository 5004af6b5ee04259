//! What the zone needs of Services and EndpointSlices: a small part of these objects, which is kept in memory and on disk.

use std::{net::IpAddr, str::FromStr};

use k8s_openapi::api::{
    core::v1::Service,
    discovery::v1::{Endpoint as SliceEndpoint, EndpointSlice},
};
use serde::{Deserialize, Serialize};
use trireme_placement::traffic::SERVICE_NAME_LABEL;

/// A text in the stored zone that cannot be parsed.
#[derive(Debug, thiserror::Error)]
pub enum ParseError {
    #[error("{0:?} is not a port")]
    Port(String),
    #[error("{0:?} is not an endpoint")]
    Endpoint(String),
}

/// A port of a Service or of its endpoints. On disk it is `name/protocol/number`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub struct Port {
    /// Empty if the port has no name.
    pub name: String,
    /// `tcp`, `udp` or `sctp`.
    pub protocol: String,
    pub number: u16,
}

impl Port {
    fn new(name: Option<&String>, protocol: Option<&String>, number: i32) -> Option<Port> {
        let protocol = protocol.map_or_else(|| "tcp".to_owned(), |protocol| protocol.to_ascii_lowercase());
        Some(Port { name: name.cloned().unwrap_or_default(), protocol, number: u16::try_from(number).ok()? })
    }
}

impl From<Port> for String {
    fn from(port: Port) -> String {
        format!("{}/{}/{}", port.name, port.protocol, port.number)
    }
}

impl TryFrom<String> for Port {
    type Error = ParseError;

    fn try_from(text: String) -> Result<Port, ParseError> {
        let mut parts = text.split('/');
        match (parts.next(), parts.next(), parts.next().map(u16::from_str)) {
            (Some(name), Some(protocol), Some(Ok(number))) => {
                Ok(Port { name: name.to_owned(), protocol: protocol.to_owned(), number })
            }
            _ => Err(ParseError::Port(text)),
        }
    }
}

/// Where a Service's name leads.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum NameTarget {
    /// To its cluster IPs.
    Addresses(Vec<IpAddr>),
    /// To its endpoints: the Service is headless.
    Endpoints,
    /// To another name (`externalName`).
    Name(String),
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ServiceSource {
    pub target: NameTarget,
    /// Empty unless the Service has cluster IPs. A headless Service takes its ports from its endpoints.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub ports: Vec<Port>,
    /// Its pods find each other by its name, whatever their state (`publishNotReadyAddresses`). Not on disk, because a node
    /// avoids no machine before it has reached a master.
    #[serde(skip)]
    pub names_all_pods: bool,
}

impl ServiceSource {
    /// `None` if the Service has no records, because it has no address yet, or an address as its `externalName`.
    pub fn from_service(service: &Service) -> Option<ServiceSource> {
        let spec = service.spec.as_ref()?;
        if spec.type_.as_deref() == Some("ExternalName") {
            let name = spec.external_name.clone().filter(|name| name.parse::<IpAddr>().is_err())?;
            return Some(ServiceSource { target: NameTarget::Name(name), ports: Vec::new(), names_all_pods: false });
        }
        let listed = spec.cluster_ips.as_deref().unwrap_or_default();
        let all = if listed.is_empty() { spec.cluster_ip.as_slice() } else { listed };
        if all.first().is_some_and(|address| address == "None") {
            let names_all_pods = spec.publish_not_ready_addresses == Some(true);
            return Some(ServiceSource { target: NameTarget::Endpoints, ports: Vec::new(), names_all_pods });
        }
        let addresses: Vec<IpAddr> = all.iter().filter_map(|address| address.parse().ok()).collect();
        let ports = spec.ports.iter().flatten();
        let ports = ports.filter_map(|port| Port::new(port.name.as_ref(), port.protocol.as_ref(), port.port)).collect();
        if addresses.is_empty() {
            return None;
        }
        Some(ServiceSource { target: NameTarget::Addresses(addresses), ports, names_all_pods: false })
    }
}

/// One address of an endpoint that is ready. On disk it is `address` or `address/hostname`.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub struct Endpoint {
    /// The name within the Service: the endpoint's host name, or else its address with dashes, as in CoreDNS.
    pub name: String,
    pub address: IpAddr,
    pub has_hostname: bool,
}

impl Endpoint {
    fn new(address: IpAddr, hostname: Option<&str>) -> Endpoint {
        match hostname.filter(|name| !name.is_empty()) {
            Some(hostname) => Endpoint { name: hostname.to_ascii_lowercase(), address, has_hostname: true },
            None => Endpoint { name: address.to_string().replace(['.', ':'], "-"), address, has_hostname: false },
        }
    }
}

impl From<Endpoint> for String {
    fn from(endpoint: Endpoint) -> String {
        if endpoint.has_hostname { format!("{}/{}", endpoint.address, endpoint.name) } else { endpoint.address.to_string() }
    }
}

impl TryFrom<String> for Endpoint {
    type Error = ParseError;

    fn try_from(text: String) -> Result<Endpoint, ParseError> {
        let (address, hostname) = text.split_once('/').map_or((text.as_str(), None), |(address, name)| (address, Some(name)));
        let Ok(address) = address.parse() else { return Err(ParseError::Endpoint(text)) };
        Ok(Endpoint::new(address, hostname))
    }
}

/// The ready endpoints of an EndpointSlice.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct SliceSource {
    /// Ordered by name.
    pub endpoints: Vec<Endpoint>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub ports: Vec<Port>,
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_headless: bool,
}

impl SliceSource {
    /// The name of the slice's Service, and the endpoints. `None` if the slice belongs to no Service.
    pub fn from_slice(slice: &EndpointSlice) -> Option<(&str, SliceSource)> {
        let service = slice.metadata.labels.as_ref()?.get(SERVICE_NAME_LABEL)?;
        let ready = slice.endpoints.iter().flatten().filter(|endpoint| is_ready(endpoint));
        // The API defines a meaning only for the first address of an endpoint.
        let mut endpoints: Vec<Endpoint> = ready
            .filter_map(|endpoint| Some(Endpoint::new(endpoint.addresses.first()?.parse().ok()?, endpoint.hostname.as_deref())))
            .collect();
        endpoints.sort();
        let ports = slice.ports.iter().flatten();
        let ports = ports.filter_map(|port| Port::new(port.name.as_ref(), port.protocol.as_ref(), port.port?)).collect();
        let is_headless = slice.metadata.labels.as_ref()?.contains_key("service.kubernetes.io/headless");
        Some((service, SliceSource { endpoints, ports, is_headless }))
    }
}

/// An endpoint without the `ready` condition counts as ready (`EndpointConditions` in the API).
fn is_ready(endpoint: &SliceEndpoint) -> bool {
    endpoint.conditions.as_ref().and_then(|conditions| conditions.ready).unwrap_or(true)
}
