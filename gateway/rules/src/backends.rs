//! Finds the port of a Service that a route names.

use k8s_openapi::api::core::v1 as core;
use trireme_controlloop::{ObjectKey, meta::annotation};

use crate::{
    error::ReferenceError,
    inputs::Inputs,
    table::{ServicePort, Upstream},
};

/// With the value `false` on a Service, each gateway uses its endpoints in all zones.
const PREFER_ZONE: &str = "trireme.io/gateway-prefer-zone";
const HTTP2_PROTOCOLS: [&str; 3] = ["kubernetes.io/h2c", "h2c", "grpc"];

#[derive(Clone, Copy, Debug)]
pub enum PortReference<'a> {
    Number(i64),
    Name(&'a str),
    First,
}

impl PortReference<'_> {
    fn matches(self, port: &core::ServicePort) -> bool {
        match self {
            Self::Number(number) => i64::from(port.port) == number,
            Self::Name(name) => port.name.as_deref() == Some(name),
            Self::First => true,
        }
    }
}

/// Whether the Service leads to the gateway itself.
pub fn is_front(inputs: &Inputs, key: &ObjectKey) -> bool {
    let name = key.to_string();
    inputs.claims.ports.iter().any(|port| port.front == name)
}

/// The name that a Service of the type ExternalName stands for.
pub fn external_name<'a>(inputs: &'a Inputs, key: &ObjectKey) -> Option<&'a str> {
    let spec = inputs.services.get(key)?.spec.as_ref().filter(|spec| spec.type_.as_deref() == Some("ExternalName"))?;
    spec.external_name.as_deref()
}

pub fn service_port<'a>(
    inputs: &'a Inputs,
    key: &ObjectKey,
    port: PortReference<'_>,
) -> Result<&'a core::ServicePort, ReferenceError> {
    let service = inputs.services.get(key).ok_or_else(|| ReferenceError::NotFound { kind: "Service", key: key.clone() })?;

    let ports = service.spec.iter().flat_map(|spec| spec.ports.iter().flatten());
    let mut tcp_ports = ports.filter(|port| port.protocol.as_deref().is_none_or(|protocol| protocol == "TCP"));
    tcp_ports.find(|candidate| port.matches(candidate)).ok_or_else(|| match port {
        PortReference::Number(number) => ReferenceError::PortNumberNotFound { service: key.clone(), number },
        PortReference::Name(name) => ReferenceError::PortNameNotFound { service: key.clone(), name: name.to_owned() },
        PortReference::First => ReferenceError::NoTcpPort(key.clone()),
    })
}

pub fn upstream(inputs: &Inputs, key: &ObjectKey, port: PortReference<'_>) -> Result<Upstream, ReferenceError> {
    // Its name could lead into any namespace (CVE-2021-25740).
    if external_name(inputs, key).is_some() {
        return Err(ReferenceError::ExternalNameForbidden(key.clone()));
    }
    let found = service_port(inputs, key, port)?;
    let zone_setting = inputs.services.get(key).and_then(|service| annotation(&service.metadata, PREFER_ZONE));
    Ok(Upstream {
        service: ServicePort {
            namespace: key.namespace.clone(),
            name: key.name.clone(),
            port: found.name.clone().unwrap_or_default(),
        },
        is_http2: found.app_protocol.as_deref().is_some_and(|protocol| HTTP2_PROTOCOLS.contains(&protocol)),
        prefers_zone: zone_setting != Some("false"),
        ..Upstream::default()
    })
}
