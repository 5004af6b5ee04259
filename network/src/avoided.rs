//! The machines to which this node sends no new connections while a Service has endpoints elsewhere.

use std::{collections::BTreeSet, net::IpAddr, sync::Arc};

use tokio::sync::watch;

use crate::ranges::RangeSet;

/// How well this node reaches an endpoint, best first. Of a Service's endpoints, only the best get connections.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Reach {
    Good,
    /// Its machine was away a moment ago. The pod may be gone, and the EndpointSlices may not show that yet.
    Returning,
    Silent,
}

/// Some nodes, by their names, and by their addresses and those of their pods.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct NodeSet {
    pub names: BTreeSet<String>,
    pub addresses: RangeSet,
}

impl NodeSet {
    fn has(&self, node: Option<&str>, address: IpAddr) -> bool {
        node.map_or_else(|| self.addresses.contains(address), |node| self.names.contains(node))
    }
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Avoided {
    pub silent: NodeSet,
    pub returning: NodeSet,
    /// This node's own zone is cut off, or is returning.
    pub is_away: bool,
}

/// Sees each change of the avoided machines.
pub type AvoidedReceiver = watch::Receiver<Arc<Avoided>>;

impl Avoided {
    /// For a node that does not probe.
    pub fn never() -> AvoidedReceiver {
        watch::channel(Arc::default()).1
    }

    /// The reach of an endpoint: by its node, or by its address if that is unknown.
    pub fn reach(&self, node: Option<&str>, address: IpAddr) -> Reach {
        if self.silent.has(node, address) {
            Reach::Silent
        } else if self.returning.has(node, address) {
            Reach::Returning
        } else {
            Reach::Good
        }
    }
}
