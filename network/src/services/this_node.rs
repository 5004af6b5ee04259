//! What the rules for Services depend on besides the Services and their endpoints.

use std::{collections::BTreeSet, net::IpAddr, sync::Arc};

use k8s_openapi::api::core::v1::Node;
use trireme_controlloop::ObjectKey;
use trireme_placement::zones::zone_label;

use crate::{avoided::Avoided, ranges::RangeSet};

/// The node on which this process runs.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ThisNode {
    pub name: String,
    /// Empty if the node has no zone.
    pub zone: String,
    /// The addresses at which NodePorts are served. The first one of each IP version is the node's main address.
    pub addresses: Vec<IpAddr>,
    /// Services that a server on this node answers itself, such as the cluster's DNS.
    pub answered_here: BTreeSet<ObjectKey>,
    /// How the names of pods' interfaces start. `None` if nothing is known about them, because another program connects the pods.
    pub pod_interface_prefix: Option<String>,
    /// The addresses that no Service may take with an external IP: pod and master addresses (CVE-2020-8554).
    pub protected: RangeSet,
    pub avoided: Arc<Avoided>,
}

impl ThisNode {
    /// Takes the zone and the addresses from the Node object. Returns whether they were different before.
    pub fn update(&mut self, node: &Node) -> bool {
        let reported = || node.status.iter().flat_map(|status| status.addresses.iter().flatten());
        let of_type = |kind: &'static str| reported().filter(move |address| address.type_ == kind);
        let mut addresses = Vec::new();
        for address in of_type("InternalIP").chain(of_type("ExternalIP")) {
            match address.address.parse::<IpAddr>() {
                Ok(address) if !address.is_loopback() && !addresses.contains(&address) => addresses.push(address),
                _ => {}
            }
        }
        let updated = ThisNode { zone: zone_label(node).to_owned(), addresses, ..self.clone() };
        let is_different = updated != *self;
        *self = updated;
        is_different
    }

    /// The address that replaces a client's address when the connection goes to a pod of this node.
    pub fn address(&self, is_ipv4: bool) -> Option<IpAddr> {
        self.addresses.iter().copied().find(|address| address.is_ipv4() == is_ipv4)
    }
}
