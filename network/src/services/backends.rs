//! The endpoints of a Service's port for the gateway, which chooses among them itself.

use std::net::SocketAddr;

use k8s_openapi::api::discovery::v1::EndpointSlice;

use super::{
    endpoints::{self, Endpoints},
    this_node::ThisNode,
};
use crate::{avoided::Reach, protocol::Protocol};

#[derive(Clone, Debug, Default, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
pub struct Backends {
    /// The usable ones in this node's zone.
    pub near: Vec<SocketAddr>,
    /// The other usable ones.
    pub far: Vec<SocketAddr>,
    /// Their machines do not answer, and others do. Requests that wait for them should go elsewhere.
    pub lost: Vec<SocketAddr>,
}

/// Takes the endpoints of the node's first IP version for which there are any.
pub fn backends(port_name: &str, slices: &[&EndpointSlice], node: &ThisNode) -> Backends {
    let of_version = |is_ipv4: bool| {
        let port = (port_name, Protocol::Tcp);
        endpoints::by_port([port].into_iter(), slices.iter().copied(), is_ipv4, usize::MAX, node).remove(&port)
    };
    let prefers_ipv4 = node.addresses.first().is_none_or(|address| address.is_ipv4());
    let all: Endpoints<'_> =
        [prefers_ipv4, !prefers_ipv4].into_iter().filter_map(of_version).find(endpoints::any_usable).unwrap_or_default();
    let usable = endpoints::best_reached(&all, node);
    let is_lost = |address: &SocketAddr| all[address].reach == Reach::Silent && usable.binary_search(address).is_err();
    let lost = all.keys().copied().filter(is_lost).collect();
    let (near, far) = usable.iter().partition(|address| all[*address].zone == Some(node.zone.as_str()));
    Backends { near, far, lost }
}
