//! Requests machines: up to each group's minimum, and for the pods that would fit on them.

use std::{
    collections::{BTreeMap, BTreeSet, HashMap},
    sync::Arc,
    time::Duration,
};

use jiff::Timestamp;
use k8s_openapi::api::core::v1::Node;
use tokio::time::Instant;
use trireme_placement::{nodes::is_silent, zones::zone_label};
use trireme_scheduler::forecast::{Forecast, Supply, ZoneSupply};

use super::{
    group::{Group, age},
    template,
};
use crate::objects::Phase;

/// How long a group gets no machine in a zone after one was given up there.
const ZONE_PAUSE: Duration = Duration::from_secs(60);
/// For this long, the scheduler may not have seen that a new node is ready.
const SETTLE_TIME: Duration = Duration::from_secs(5);

/// The zones that get no new machines now.
#[derive(Default)]
pub struct ClosedZones {
    /// All their nodes are silent.
    pub lost: BTreeSet<String>,
    /// By group and zone.
    paused_until: HashMap<(String, String), Instant>,
}

impl ClosedZones {
    pub fn observe(&mut self, nodes: &[Arc<Node>]) {
        let mut is_lost: BTreeMap<&str, bool> = BTreeMap::new();
        for node in nodes {
            *is_lost.entry(zone_label(node)).or_insert(true) &= is_silent(node);
        }
        self.lost =
            is_lost.into_iter().filter(|(zone, is_lost)| *is_lost && !zone.is_empty()).map(|(zone, _)| zone.into()).collect();
        self.paused_until.retain(|_, until| *until > Instant::now());
    }

    pub fn pause(&mut self, group: &str, zone: &str) {
        self.paused_until.insert((group.to_owned(), zone.to_owned()), Instant::now() + ZONE_PAUSE);
    }

    fn open(&self, group: &Group) -> Vec<String> {
        let is_paused = |zone: &str| self.paused_until.contains_key(&(group.name().to_owned(), zone.to_owned()));
        group.object.spec.zones.iter().filter(|zone| !self.is_avoided(group, zone) && !is_paused(zone)).cloned().collect()
    }

    /// A group that has only lost zones tries those: they may have lost no more than their last machine.
    fn is_avoided(&self, group: &Group, zone: &str) -> bool {
        self.lost.contains(zone) && !group.object.spec.zones.iter().all(|zone| self.lost.contains(zone))
    }
}

pub fn fill_to_minimum(group: &mut Group, closed: &ClosedZones, now: Timestamp) {
    let zones = closed.open(group);
    let missing = group.bounds().0.saturating_sub(group.staying().count());
    for _ in 0..missing.min(group.room()) {
        let Some(zone) = zones.iter().min_by_key(|zone| group.count_in(zone)) else { return };
        group.request_machine(zone, "the group is below its minimum", now);
    }
}

/// Also leaves the pending pods placed in `forecast`, so that no machine is removed which they need.
pub fn grow(groups: &mut [Group], forecast: &mut Forecast, nodes: &[Arc<Node>], closed: &ClosedZones, now: Timestamp) {
    let mut offered = Vec::new();
    for (position, group) in groups.iter().enumerate() {
        let templates: BTreeMap<&str, _> =
            group.object.spec.zones.iter().map(|zone| (zone.as_str(), template::node(group, zone, nodes))).collect();
        for machine in &group.status.machines {
            let is_settling = machine.phase == Phase::Running && age(machine, now) < SETTLE_TIME;
            let is_coming = matches!(machine.phase, Phase::Requested | Phase::Joining) || is_settling;
            if let Some(template) = templates.get(machine.zone.as_str())
                && is_coming
                && !closed.is_avoided(group, &machine.zone)
            {
                forecast.expect_node(&machine.name, template);
            }
        }
        let zones = closed.open(group);
        let mut supply = Supply { limit: group.room(), zones: Vec::with_capacity(zones.len()) };
        for zone in &zones {
            supply.zones.push(ZoneSupply { node: templates[zone.as_str()].clone(), machines: group.count_in(zone) });
        }
        offered.push((position, supply, zones));
    }
    // The smallest machine that fits costs least.
    offered.sort_by_key(|(_, supply, _)| {
        supply.zones.first().map(|zone| (zone.node.allocatable.cpu_milli, zone.node.allocatable.memory_bytes))
    });
    for needed in forecast.grow(offered.iter().map(|(_, supply, _)| supply.clone()).collect()) {
        let (position, _, zones) = &offered[needed.supply];
        groups[*position].request_machine(&zones[needed.zone], "pending pods would fit on it", now);
    }
}

#[cfg(test)]
mod tests {
    use serde_json::{from_value, json};

    use super::*;

    #[tokio::test]
    async fn neither_a_lost_zone_nor_one_that_has_just_failed_gets_machines() {
        let node = |zone: &str, ready: &str| {
            let metadata = json!({"labels": {"topology.kubernetes.io/zone": zone}});
            let node = json!({"metadata": metadata, "status": {"conditions": [{"type": "Ready", "status": ready}]}});
            Arc::new(from_value::<Node>(node).unwrap())
        };
        let group = json!({"metadata": {"name": "g"}, "spec": {"zones": ["lost", "degraded", "starting", "empty", "failed"]}});
        let mut closed = ClosedZones::default();
        closed.pause("g", "failed");
        closed.pause("other", "empty");
        closed.observe(&[
            node("lost", "Unknown"),
            node("degraded", "Unknown"),
            node("degraded", "True"),
            node("starting", "False"),
        ]);
        assert_eq!(closed.open(&Group::new(from_value(group).unwrap(), None)), ["degraded", "starting", "empty"]);
        let in_one_zone = json!({"metadata": {"name": "g"}, "spec": {"zones": ["lost"]}});
        assert_eq!(closed.open(&Group::new(from_value(in_one_zone).unwrap(), None)), ["lost"]);
    }
}
