//! The machines to which this node sends no new connections while a Service has endpoints elsewhere.

use std::{collections::BTreeSet, net::IpAddr, sync::Arc};

use tokio::sync::watch;

use crate::ranges::RangeSet;

/// How well this node reaches an endpoint, best first. Of a Service's endpoints, usually only the best get connections.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Reach {
    Good,
    /// It is in an evacuated zone, or is reached only over the bad links of this node's own zone.
    Evacuated,
    /// Its machine was away a moment ago. The pod may be gone, and the EndpointSlices may not show that yet.
    Returning,
    Silent,
}

/// A set of nodes, which can be looked up by a node's name, by its address, or by the address of one of its pods.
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
    pub evacuated: NodeSet,
    /// The label of the zone that is evacuated, which may be this node's own.
    pub evacuated_zone: Option<String>,
    /// This node's own zone has bad links, so `evacuated` has the nodes of all other zones.
    pub keeps_to_own_zone: bool,
    /// This node's own zone is cut off, is returning, or has bad links.
    pub is_away: bool,
    /// This node's own zone was cut off a moment ago, and reaches other zones again.
    pub is_returning: bool,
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
        } else if self.evacuated.has(node, address) {
            Reach::Evacuated
        } else {
            Reach::Good
        }
    }

    /// The worst reach that still gets connections, given the reach of each ready endpoint of a Service. `None` if it has none.
    ///
    /// Traffic leaves an evacuated zone only if at least half of the endpoints are elsewhere, so that no pod gets more than twice
    /// its load. That does not apply to the clients of one zone that keep to its pods, because they are only a part of the load.
    pub fn worst_useful_reach(&self, reaches: impl Iterator<Item = Reach>) -> Option<Reach> {
        let mut best: Option<Reach> = None;
        let mut good = 0_usize;
        let mut evacuated = 0_usize;
        for reach in reaches {
            best = Some(best.map_or(reach, |best| best.min(reach)));
            good += usize::from(reach == Reach::Good);
            evacuated += usize::from(reach == Reach::Evacuated);
        }
        if good < evacuated && !self.keeps_to_own_zone { Some(Reach::Evacuated) } else { best }
    }
}

#[cfg(test)]
mod tests {
    use super::{Reach::*, *};

    #[test]
    fn traffic_leaves_an_evacuated_zone_only_if_the_others_can_carry_it() {
        let cases: [(&[Reach], bool, Option<Reach>); 7] = [
            (&[], false, None),
            (&[Good, Evacuated], false, Some(Good)),
            (&[Good, Evacuated, Evacuated], false, Some(Evacuated)),
            (&[Good, Evacuated, Evacuated], true, Some(Good)),
            (&[Evacuated, Silent], true, Some(Evacuated)),
            (&[Good, Silent, Silent], false, Some(Good)),
            (&[Returning, Silent], false, Some(Returning)),
        ];
        for (reaches, keeps_to_own_zone, expected) in cases {
            let avoided = Avoided { keeps_to_own_zone, ..Avoided::default() };
            assert_eq!(avoided.worst_useful_reach(reaches.iter().copied()), expected, "{reaches:?} {keeps_to_own_zone}");
        }
    }
}
