//! Services, endpoints and the group networking.k8s.io.

mod endpoint_slice;
mod endpoints;
mod ingress;
mod load_balancer;
mod network_policy;
mod ports;
pub mod service;
mod service_addresses;

use crate::kind::Kind;

pub(super) fn kinds() -> Vec<Kind> {
    vec![
        endpoint_slice::kind(),
        endpoints::kind(),
        ingress::class(),
        ingress::kind(),
        network_policy::kind(),
        service::kind(),
        service_addresses::ip_address(),
        service_addresses::service_cidr(),
    ]
}
