//! What a Service asks of its load balancer.

use std::{
    collections::{BTreeMap, BTreeSet},
    net::IpAddr,
};

use k8s_openapi::api::core::v1::{LoadBalancerIngress, Service};
use trireme_controlloop::meta::{annotation, is_deleting, namespace};
use trireme_gateway_rules::names::{METALLB_PREFIXES, REQUESTED_ADDRESSES};
use trireme_primitives::ip_family::IpFamily;

use crate::endpoints::backends::families;

/// Which addresses a Service wants.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AddressRequest {
    /// In the order of the Service.
    pub families: Vec<IpFamily>,
    pub policy: FamilyPolicy,
    /// The addresses that the user has chosen. If empty, any will do.
    pub addresses: Vec<IpAddr>,
    pub pool: Option<String>,
    pub usage: Usage,
}

/// What decides whether two Services can share an address.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Usage {
    pub sharing_key: Option<String>,
    /// Protocols and numbers.
    pub ports: BTreeSet<(String, i32)>,
    /// The namespace and the selector, with `externalTrafficPolicy: Local`. Only a node with such pods can hold the address.
    pub local_pods: Option<(String, BTreeMap<String, String>)>,
}

fn metallb_annotation<'a>(service: &'a Service, key: &str) -> Option<&'a str> {
    let value = METALLB_PREFIXES.iter().find_map(|prefix| annotation(&service.metadata, &format!("{prefix}{key}")));
    value.map(str::trim).filter(|value| !value.is_empty())
}

impl Usage {
    pub fn of(service: &Service) -> Usage {
        let Some(spec) = &service.spec else { return Usage::default() };
        let ports = spec.ports.iter().flatten().map(|it| (it.protocol.clone().unwrap_or_else(|| "TCP".to_owned()), it.port));
        let is_local = spec.external_traffic_policy.as_deref() == Some("Local");
        Usage {
            sharing_key: metallb_annotation(service, "allow-shared-ip").map(str::to_owned),
            ports: ports.collect(),
            local_pods: is_local.then(|| (namespace(&service.metadata).to_owned(), spec.selector.clone().unwrap_or_default())),
        }
    }

    /// Why they cannot share an address, as the end of a sentence about the other Service.
    pub fn conflict_with(&self, other: &Usage) -> Option<String> {
        if self.sharing_key.is_none() {
            return Some(String::new());
        }
        if self.sharing_key != other.sharing_key {
            return Some(", which has another value in metallb.io/allow-shared-ip".to_owned());
        }
        if let Some((protocol, port)) = self.ports.intersection(&other.ports).next() {
            return Some(format!(", which uses {protocol} port {port} too"));
        }
        if let Some(own_pods) = &self.local_pods
            && let Some(other_pods) = &other.local_pods
            && own_pods != other_pods
        {
            return Some(", which has externalTrafficPolicy: Local and selects other pods".to_owned());
        }
        None
    }
}

/// Whether a Service can do without an address of one of its families.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FamilyPolicy {
    All,
    AsAvailable,
}

/// A mistake in the addresses that the user has chosen.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum AddressRequestError {
    #[error("{0:?} is not an IP address")]
    NotAnAddress(String),
    #[error("a Service can have only one {0} address")]
    RepeatedFamily(IpFamily),
}

impl AddressRequest {
    /// # Errors
    /// When the user has chosen something that is no address, or two addresses of one family.
    pub fn of(service: &Service) -> Result<Self, AddressRequestError> {
        let spec = service.spec.as_ref();
        let chosen = annotation(&service.metadata, REQUESTED_ADDRESSES).or(metallb_annotation(service, "loadBalancerIPs"));
        let chosen = chosen.or(spec.and_then(|spec| spec.load_balancer_ip.as_deref())).unwrap_or_default();
        let chosen = chosen.split(',').map(str::trim).filter(|text| !text.is_empty());
        let addresses = chosen.map(|text| text.parse().map_err(|_| AddressRequestError::NotAnAddress(text.to_owned())));
        let addresses: Vec<IpAddr> = addresses.collect::<Result<_, _>>()?;
        for family in IpFamily::ALL {
            if addresses.iter().filter(|address| IpFamily::of(**address) == family).count() > 1 {
                return Err(AddressRequestError::RepeatedFamily(family));
            }
        }
        let prefers_two = spec.and_then(|spec| spec.ip_family_policy.as_deref()) == Some("PreferDualStack");
        Ok(Self {
            families: families(service),
            policy: if prefers_two { FamilyPolicy::AsAvailable } else { FamilyPolicy::All },
            addresses,
            pool: metallb_annotation(service, "address-pool").map(str::to_owned),
            usage: Usage::of(service),
        })
    }
}

/// Whether the Service wants a load balancer of this controller.
pub fn wants_load_balancer(service: &Service) -> bool {
    let Some(spec) = &service.spec else { return false };
    spec.type_.as_deref() == Some("LoadBalancer") && spec.load_balancer_class.is_none() && !is_deleting(&service.metadata)
}

/// The addresses in the status of the Service.
pub fn current_addresses(service: &Service) -> Vec<IpAddr> {
    ingress(service).iter().filter_map(|ingress| ingress.ip.as_ref()?.parse().ok()).collect()
}

pub fn ingress(service: &Service) -> &[LoadBalancerIngress] {
    let status = service.status.as_ref().and_then(|status| status.load_balancer.as_ref());
    status.and_then(|balancer| balancer.ingress.as_deref()).unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn chosen_addresses_are_read() {
        let request = |annotation: Option<&str>, field: &str| {
            let service = json!({"metadata": {"annotations": annotation.map(|text| json!({REQUESTED_ADDRESSES: text}))},
                "spec": {"loadBalancerIP": field, "ipFamilies": ["IPv4"]}});
            AddressRequest::of(&serde_json::from_value(service).unwrap())
                .map(|request| request.addresses.iter().map(IpAddr::to_string).collect::<Vec<_>>().join(" "))
                .map_err(|error| error.to_string())
        };
        assert_eq!(request(None, ""), Ok(String::new()));
        assert_eq!(request(None, "192.0.2.1"), Ok("192.0.2.1".to_owned()));
        assert_eq!(request(Some("192.0.2.2, fd00::1"), "192.0.2.1"), Ok("192.0.2.2 fd00::1".to_owned()));
        assert_eq!(request(Some("192.0.2.2,192.0.2.3"), ""), Err("a Service can have only one IPv4 address".to_owned()));
        assert_eq!(request(Some("example.com"), ""), Err("\"example.com\" is not an IP address".to_owned()));
    }
}
