//! Services, endpoints and the group networking.k8s.io.

mod endpoint_slice;
mod endpoints;
mod load_balancer;
mod ports;
pub mod service;

use crate::kind::Kind;

pub(super) fn kinds() -> Vec<Kind> {
    vec![endpoint_slice::kind(), endpoints::kind(), service::kind()]
}
