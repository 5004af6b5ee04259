//! What a Node says about its volumes.

use std::collections::BTreeSet;

use k8s_openapi::api::core::v1::Node;
use trireme_controlloop::meta::annotation;

use crate::node_lifecycle::is_out_of_service;

/// On a node that leaves attaching to the controller, and reports the volumes that it uses.
const MANAGED: &str = "volumes.kubernetes.io/controller-managed-attach-detach";

/// The default is the state of a deleted node. The sets have unique names of volumes.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct NodeState {
    pub takes_volumes: bool,
    pub listed: BTreeSet<String>,
    /// Empty if the node is out of service, whatever it has reported last.
    pub in_use: BTreeSet<String>,
}

impl NodeState {
    pub fn of(node: &Node) -> Self {
        let listed = node.status.iter().flat_map(|status| status.volumes_attached.iter().flatten());
        let in_use = node.status.iter().flat_map(|status| status.volumes_in_use.iter().flatten());
        Self {
            takes_volumes: annotation(&node.metadata, MANAGED).is_some(),
            listed: listed.map(|volume| volume.name.clone()).collect(),
            in_use: if is_out_of_service(node) { BTreeSet::new() } else { in_use.cloned().collect() },
        }
    }
}
