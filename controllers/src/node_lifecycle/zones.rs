//! The health of each zone, and how fast its nodes may be evicted.

use std::collections::{BTreeMap, VecDeque};

use k8s_openapi::api::core::v1::Node;
use tokio::time::Instant;

/// The share of nodes that are not ready from which on a zone is disrupted (`--unhealthy-zone-threshold`).
const UNHEALTHY_SHARE: f64 = 0.55;
/// In a disrupted zone with at most this many nodes, nothing is evicted (`--large-cluster-size-threshold`).
const LARGE_ZONE_NODES: usize = 50;

/// The region and zone of a node; both are empty if it has no such labels.
pub type ZoneKey = (String, String);

/// The zone of a node by its well-known labels.
pub fn zone_of(node: &Node) -> ZoneKey {
    (label_or_empty(node, "topology.kubernetes.io/region"), label_or_empty(node, "topology.kubernetes.io/zone"))
}

fn label_or_empty(node: &Node, key: &str) -> String {
    node.metadata.labels.as_ref().and_then(|labels| labels.get(key)).cloned().unwrap_or_default()
}

/// How many nodes may be evicted in a second.
#[derive(Clone, Copy, Debug)]
pub struct Rates {
    /// `--node-eviction-rate`.
    pub primary: f64,
    /// `--secondary-node-eviction-rate`.
    pub secondary: f64,
}

/// The health of a zone, with Kubernetes' names.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ZoneState {
    Normal,
    PartialDisruption,
    FullDisruption,
}

/// The number of nodes in a zone.
#[derive(Clone, Copy, Debug, Default)]
pub struct NodeCounts {
    pub ready: usize,
    pub not_ready: usize,
}

impl NodeCounts {
    /// The health of a zone with these nodes. Up to two nodes that are not ready are never a partial disruption.
    pub fn state(self) -> ZoneState {
        let all = self.ready + self.not_ready;
        if self.ready == 0 && self.not_ready > 0 {
            ZoneState::FullDisruption
        } else if self.not_ready > 2 && self.not_ready as f64 / all as f64 >= UNHEALTHY_SHARE {
            ZoneState::PartialDisruption
        } else {
            ZoneState::Normal
        }
    }

    fn rate(self, rates: Rates) -> f64 {
        match self.state() {
            ZoneState::Normal | ZoneState::FullDisruption => rates.primary,
            ZoneState::PartialDisruption if self.ready + self.not_ready > LARGE_ZONE_NODES => rates.secondary,
            ZoneState::PartialDisruption => 0.0,
        }
    }
}

/// A token bucket that holds one token.
#[derive(Debug)]
struct Limiter {
    rate: f64,
    tokens: f64,
    filled: Instant,
}

impl Limiter {
    fn set_rate(&mut self, rate: f64, now: Instant) {
        self.fill(now);
        self.rate = rate;
    }

    fn fill(&mut self, now: Instant) {
        let elapsed = now.saturating_duration_since(self.filled).as_secs_f64();
        self.tokens = (self.tokens + elapsed * self.rate).min(1.0);
        self.filled = now;
    }

    fn take(&mut self, now: Instant) -> bool {
        self.fill(now);
        // A full bucket grants nothing while the rate is zero. The margin is for rounding errors.
        let granted = self.rate > 0.0 && self.tokens >= 1.0 - 1e-9;
        if granted {
            self.tokens = 0.0;
        }
        granted
    }
}

#[derive(Debug)]
struct Zone {
    counts: NodeCounts,
    limiter: Limiter,
    /// Nodes that wait for their eviction, in the order in which they failed.
    waiting: VecDeque<String>,
}

/// The zones of the cluster.
#[derive(Debug)]
pub struct Zones {
    zones: BTreeMap<ZoneKey, Zone>,
    rates: Rates,
}

/// How an update changed the health of the whole cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ClusterHealth {
    /// Some zone has a ready node, as before.
    SomeReady,
    /// No zone has a ready node. Probably the masters are cut off, and not all nodes are dead.
    NoneReady,
    /// Some zone has a ready node again.
    Recovered,
}

impl Zones {
    pub fn new(rates: Rates) -> Self {
        Zones { zones: BTreeMap::new(), rates }
    }

    /// Whether there are nodes, and none of them is ready.
    pub fn none_is_ready(&self) -> bool {
        let states: Vec<ZoneState> = self.populated().map(NodeCounts::state).collect();
        !states.is_empty() && states.iter().all(|state| *state == ZoneState::FullDisruption)
    }

    fn populated(&self) -> impl Iterator<Item = NodeCounts> {
        self.zones.values().map(|zone| zone.counts).filter(|counts| counts.ready + counts.not_ready > 0)
    }

    /// Sets the current numbers of all zones.
    pub fn update(&mut self, counts: &BTreeMap<ZoneKey, NodeCounts>, now: Instant) -> ClusterHealth {
        let none_was_ready = self.none_is_ready();
        self.zones.retain(|key, _| counts.contains_key(key));
        for (key, counts) in counts {
            let zone = self.zones.entry(key.clone()).or_insert_with(|| Zone {
                counts: *counts,
                limiter: Limiter { rate: 0.0, tokens: 1.0, filled: now },
                waiting: VecDeque::new(),
            });
            zone.counts = *counts;
            zone.limiter.set_rate(counts.rate(self.rates), now);
        }
        match (none_was_ready, self.none_is_ready()) {
            (_, true) => {
                for zone in self.zones.values_mut() {
                    zone.waiting.clear();
                }
                ClusterHealth::NoneReady
            }
            (true, false) => ClusterHealth::Recovered,
            (false, false) => ClusterHealth::SomeReady,
        }
    }

    /// Queues the node for eviction.
    pub fn enqueue(&mut self, zone: &ZoneKey, node: &str) {
        if let Some(zone) = self.zones.get_mut(zone)
            && !zone.waiting.iter().any(|waiting| waiting == node)
        {
            zone.waiting.push_back(node.to_owned());
        }
    }

    /// Removes a node that is ready again or was deleted.
    pub fn dequeue(&mut self, node: &str) {
        for zone in self.zones.values_mut() {
            zone.waiting.retain(|waiting| waiting != node);
        }
    }

    /// The nodes that may be evicted now.
    pub fn next_evictions(&mut self, now: Instant) -> Vec<String> {
        if self.none_is_ready() {
            return Vec::new();
        }
        let mut granted = Vec::new();
        for zone in self.zones.values_mut() {
            if !zone.waiting.is_empty() && zone.limiter.take(now) {
                granted.extend(zone.waiting.pop_front());
            }
        }
        granted
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    const RATES: Rates = Rates { primary: 0.1, secondary: 0.01 };

    fn counts(zones: &[(&str, usize, usize)]) -> BTreeMap<ZoneKey, NodeCounts> {
        let row = |(name, ready, not_ready): &(&str, usize, usize)| {
            ((String::new(), (*name).to_owned()), NodeCounts { ready: *ready, not_ready: *not_ready })
        };
        zones.iter().map(row).collect()
    }

    #[test]
    fn states_and_rates() {
        use ZoneState::*;
        let cases = [
            ((3, 0), Normal, 0.1),
            ((1, 1), Normal, 0.1),
            ((1, 2), Normal, 0.1),
            ((0, 1), FullDisruption, 0.1),
            ((0, 60), FullDisruption, 0.1),
            ((2, 3), PartialDisruption, 0.0),
            ((45, 55), PartialDisruption, 0.01),
            ((46, 54), Normal, 0.1),
            ((22, 28), PartialDisruption, 0.0),
            ((22, 29), PartialDisruption, 0.01),
            ((0, 0), Normal, 0.1),
        ];
        for ((ready, not_ready), state, rate) in cases {
            let counts = NodeCounts { ready, not_ready };
            assert_eq!((counts.state(), counts.rate(RATES)), (state, rate), "{counts:?}");
        }
    }

    #[tokio::test(start_paused = true)]
    async fn one_failed_node_is_evicted_at_once_and_more_at_the_rate() {
        let start = Instant::now();
        let mut zones = Zones::new(RATES);
        let key = (String::new(), "a".to_owned());
        assert_eq!(zones.update(&counts(&[("a", 0, 3), ("b", 3, 0)]), start), ClusterHealth::SomeReady);
        for node in ["a1", "a2", "a3", "a1"] {
            zones.enqueue(&key, node);
        }
        zones.dequeue("a3");
        let mut granted = Vec::new();
        for second in 0..30 {
            let at = start + Duration::from_secs(second);
            granted.extend(zones.next_evictions(at).into_iter().map(|node| (second, node)));
        }
        assert_eq!(granted, [(0, "a1".to_owned()), (10, "a2".to_owned())]);
    }

    #[tokio::test(start_paused = true)]
    async fn nothing_is_evicted_while_no_zone_has_a_ready_node() {
        let start = Instant::now();
        let mut zones = Zones::new(RATES);
        zones.update(&counts(&[("a", 1, 0), ("b", 1, 0)]), start);
        zones.update(&counts(&[("a", 0, 1), ("b", 1, 0)]), start);
        zones.enqueue(&(String::new(), "a".to_owned()), "a1");
        assert_eq!(zones.update(&counts(&[("a", 0, 1), ("b", 0, 1)]), start), ClusterHealth::NoneReady);
        assert!(zones.next_evictions(start + Duration::from_secs(100)).is_empty());
        assert_eq!(zones.update(&counts(&[("a", 0, 1), ("b", 1, 0)]), start), ClusterHealth::Recovered);
        assert!(zones.next_evictions(start + Duration::from_secs(200)).is_empty(), "the queue was emptied");
    }
}
