//! What nodes and the leader agree on for self-fencing. `docs/decisions/029-self-fencing.md` explains why it is safe.
//!
//! A node runs its stateful pods only while it holds a lease. It renews the lease whenever it learns that its Node does not have
//! the fencing taint: from a master, or else from enough of its peers. The leader sets the taint, waits until too few peers are
//! unaware of it to renew the lease, and then waits for the lease to end.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use k8s_openapi::{api::core::v1::Node, apimachinery::pkg::apis::meta::v1::Time};
use serde::{Deserialize, Serialize};
use trireme_controlloop::meta::{annotation, name};

use crate::nodes::{FENCING, taints};

/// The annotation of a Node with its [`SelfFencing`].
pub const ANNOTATION: &str = "trireme.io/self-fencing";
/// The value of the fencing taint. No Provider can have this name.
pub const TAINT_VALUE: &str = "Self";
/// By how much the leader's clock may run faster than a node's. Linux lets NTP change the rate of a clock by at most 10%.
const CLOCK_RATE_MARGIN: f64 = 1.1;

/// What a node with self-fencing says about itself. The node changes it only while it does not have the fencing taint.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct SelfFencing {
    /// How long its stateful pods can keep running after the last renewal of its lease.
    pub stops_within_seconds: u32,
    /// The nodes that it asks when no master responds.
    pub peers: BTreeSet<String>,
    /// The fencing taints that it has seen on the nodes whose peer it is.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub seen_taints: BTreeMap<String, Time>,
}

impl SelfFencing {
    pub fn of(node: &Node) -> Option<Self> {
        serde_json::from_str(annotation(&node.metadata, ANNOTATION)?).ok()
    }

    /// How long the leader waits once the node can no longer renew its lease.
    pub fn release_delay(&self) -> Duration {
        Duration::from_secs(self.stops_within_seconds.into()).mul_f64(CLOCK_RATE_MARGIN)
    }

    /// Whether the peers that have not seen the taint of `node` are too few to renew its lease.
    pub fn is_confirmed(&self, node: &Node, peer_annotation: impl Fn(&str) -> Option<Self>) -> bool {
        let Some(tainted_at) = taint_time(node) else { return false };
        let has_seen_taint = |peer: &&String| {
            peer_annotation(peer).is_some_and(|peer| peer.seen_taints.get(name(&node.metadata)) == Some(tainted_at))
        };
        let unaware = self.peers.len() - self.peers.iter().filter(has_seen_taint).count();
        unaware < responses_needed(self.peers.len())
    }
}

/// How many of a node's peers must tell it that it has no fencing taint. A node without peers needs none, and is never fenced.
pub fn responses_needed(peers: usize) -> usize {
    peers.div_ceil(2)
}

/// When the leader began to fence the node. The time tells one taint from a later one, and is never compared with a clock.
pub fn taint_time(node: &Node) -> Option<&Time> {
    let taint = taints(node).iter().find(|taint| taint.key == FENCING && taint.value.as_deref() == Some(TAINT_VALUE))?;
    taint.time_added.as_ref()
}

#[cfg(test)]
mod tests {
    use serde_json::{from_value, json};

    use super::*;

    const TAINTED_AT: &str = "2026-01-01T00:00:00Z";

    /// The first `aware` of its peers have seen a taint with the time `seen`.
    fn is_confirmed(peers: usize, aware: usize, seen: &str) -> bool {
        let taint = json!({ "key": FENCING, "value": TAINT_VALUE, "effect": "NoSchedule", "timeAdded": TAINTED_AT });
        let node = from_value(json!({ "metadata": { "name": "lost" }, "spec": { "taints": [taint] } })).unwrap();
        let own = SelfFencing { peers: (0..peers).map(|peer| peer.to_string()).collect(), ..SelfFencing::default() };
        let seen_taints = from_value(json!({ "lost": seen })).unwrap();
        let witness = SelfFencing { seen_taints, ..SelfFencing::default() };
        own.is_confirmed(&node, |peer| (peer.parse::<usize>().unwrap() < aware).then(|| witness.clone()))
    }

    #[test]
    fn the_leader_goes_on_exactly_when_too_few_peers_are_left_to_renew_the_lease() {
        let needed = |peers: usize| (0..=peers).find(|aware| is_confirmed(peers, *aware, TAINTED_AT));
        assert_eq!([0, 1, 2, 3, 4, 5].map(needed), [None, Some(1), Some(2), Some(2), Some(3), Some(3)]);
        assert_eq!([0, 1, 2, 3, 4, 5].map(responses_needed), [0, 1, 1, 2, 2, 3]);
    }

    #[test]
    fn having_seen_an_earlier_taint_confirms_nothing() {
        assert!(!is_confirmed(3, 3, "2025-12-31T23:59:00Z"));
    }
}
