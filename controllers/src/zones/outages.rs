//! Follows which machines are gone or back, and decides when the pods of a lost machine are due for replacement. No I/O and no
//! clock.

use std::{
    collections::{HashMap, VecDeque},
    time::Duration,
};

use tokio::time::Instant;

/// How long most of a zone must be lost. Its traffic has gone elsewhere by then, and a network that recovers at once starts no
/// pod.
const ZONE_DELAY: Duration = Duration::from_secs(2);
/// The same for a single machine, which costs less capacity. Many reboots and live migrations end within this time.
const MACHINE_DELAY: Duration = Duration::from_secs(15);
const RATE_WINDOW: Duration = Duration::from_secs(60);

#[derive(Clone, Copy, Debug)]
pub struct ObservedNode<'a> {
    pub name: &'a str,
    pub zone: &'a str,
    pub is_unknown: bool,
    /// The witnesses agree that its machine does not respond.
    pub is_confirmed: bool,
    /// It has no taint yet that keeps the scheduler from putting a replacement there.
    pub takes_pods: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum MachineState {
    /// Its loss is confirmed right now.
    Gone { is_due: bool },
    /// Its node sends no heartbeats, but the machine may be running.
    Unconfirmed,
    /// For how long its node has been sending heartbeats again.
    Back(Duration),
}

#[derive(Clone, Copy, Debug)]
enum Record {
    Gone { since: Instant, is_due: bool },
    Unconfirmed,
    Back { since: Instant },
}

#[derive(Clone, Copy, Debug, Default)]
struct ZoneCounts {
    nodes: usize,
    gone: usize,
    gone_and_taking_pods: usize,
}

#[derive(Debug, Default)]
pub struct Outages {
    records: HashMap<String, Record>,
    /// When single machines became due, oldest first.
    recently_due: VecDeque<Instant>,
}

impl Outages {
    /// `nodes` are all nodes of the cluster. The limit does not apply to a zone that has lost most of its machines.
    pub fn update(&mut self, nodes: &[ObservedNode<'_>], machines_per_minute: usize, now: Instant) {
        let mut zones: HashMap<&str, ZoneCounts> = HashMap::new();
        for node in nodes {
            let zone = zones.entry(node.zone).or_default();
            zone.nodes += 1;
            zone.gone += usize::from(is_gone(node));
            zone.gone_and_taking_pods += usize::from(node.is_confirmed && node.takes_pods);
        }
        self.recently_due.retain(|at| now < *at + RATE_WINDOW);
        let mut former = std::mem::take(&mut self.records);
        for node in nodes {
            let (name, before) = former.remove_entry(node.name).unzip();
            let record = match before {
                Some(due @ Record::Gone { is_due: true, .. }) if is_gone(node) => due,
                Some(Record::Gone { since, .. }) if is_gone(node) => {
                    Record::Gone { since, is_due: self.becomes_due(zones[node.zone], now - since, machines_per_minute, now) }
                }
                _ if is_gone(node) => Record::Gone { since: now, is_due: false },
                _ if node.is_unknown => Record::Unconfirmed,
                Some(back @ Record::Back { .. }) => back,
                _ => Record::Back { since: now },
            };
            self.records.insert(name.unwrap_or_else(|| node.name.to_owned()), record);
        }
    }

    fn becomes_due(&mut self, zone: ZoneCounts, gone_for: Duration, machines_per_minute: usize, now: Instant) -> bool {
        if zone.gone_and_taking_pods > 0 {
            return false;
        }
        if zone.gone * 2 > zone.nodes {
            return gone_for >= ZONE_DELAY;
        }
        let is_due = gone_for >= MACHINE_DELAY && self.recently_due.len() < machines_per_minute;
        if is_due {
            self.recently_due.push_back(now);
        }
        is_due
    }

    /// A node that does not exist counts as unconfirmed. The garbage collector deletes its pods.
    pub fn machine(&self, node: &str, now: Instant) -> MachineState {
        match self.records.get(node) {
            Some(Record::Gone { is_due, .. }) => MachineState::Gone { is_due: *is_due },
            Some(Record::Back { since }) => MachineState::Back(now - *since),
            Some(Record::Unconfirmed) | None => MachineState::Unconfirmed,
        }
    }
}

fn is_gone(node: &ObservedNode<'_>) -> bool {
    node.is_unknown && node.is_confirmed
}

#[cfg(test)]
mod tests {
    use super::*;

    const NODES: [&str; 8] = ["a1", "a2", "a3", "a4", "b1", "b2", "b3", "b4"];

    /// Each step has its second, the machines that are gone, and those that are due.
    fn check(machines_per_minute: usize, steps: &[(u64, &str, &str)]) {
        let start = Instant::now();
        let mut outages = Outages::default();
        for (second, gone, expected) in steps {
            let now = start + Duration::from_secs(*second);
            let observe = |name: &'static str| {
                let is_gone = gone.contains(name);
                ObservedNode { name, zone: &name[..1], is_unknown: is_gone, is_confirmed: is_gone, takes_pods: !is_gone }
            };
            outages.update(&NODES.map(observe), machines_per_minute, now);
            let due: Vec<&str> =
                NODES.into_iter().filter(|name| outages.machine(name, now) == MachineState::Gone { is_due: true }).collect();
            assert_eq!(due.join(" "), *expected, "at {second}");
        }
    }

    #[test]
    fn a_single_machine_waits_longer_than_most_of_a_zone() {
        check(9, &[(0, "a1", ""), (14, "a1", ""), (15, "a1", "a1"), (16, "", "")]);
        check(1, &[(0, "a1 a2 a3", ""), (1, "a1 a2 a3", ""), (2, "a1 a2 a3", "a1 a2 a3")]);
    }

    #[test]
    fn a_machine_that_flaps_starts_its_wait_again() {
        check(9, &[(0, "a1", ""), (10, "", ""), (11, "a1", ""), (25, "a1", ""), (26, "a1", "a1")]);
    }

    #[test]
    fn only_some_single_machines_become_due_within_a_minute() {
        let gone = "a1 a2 b1";
        check(2, &[(0, gone, ""), (15, gone, "a1 a2"), (74, gone, "a1 a2"), (75, gone, gone)]);
    }
}
