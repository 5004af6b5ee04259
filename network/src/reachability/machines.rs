//! The machines of each zone, and which of them this node probes.

use std::{
    collections::BTreeMap,
    net::{IpAddr, SocketAddr},
    sync::Arc,
    time::Duration,
};

use k8s_openapi::api::core::v1::Node;
use tokio::sync::watch;
use trireme_controlloop::{Change, Informer, meta::name};
use trireme_placement::{
    nodes::{agent_port, internal_addresses, pod_ranges},
    zones::{MAX_PROBED_ZONES, zone_label},
};
use trireme_primitives::ip_cidr::IpCidr;

/// How many machines of each zone a node probes. So each machine has this many witnesses in its own zone.
const USUAL_TARGETS: usize = 3;
/// How many more it probes in another zone while one of those does not answer. A few dead machines are no lost zone.
const FURTHER_TARGETS: usize = 5;
/// Nodes that change within this time share one update.
const BATCH_INTERVAL: Duration = Duration::from_secs(1);

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Machine {
    pub name: String,
    pub zone: String,
    /// Where its agent listens.
    pub agent: SocketAddr,
    pub addresses: Vec<IpAddr>,
    pub pod_ranges: Vec<IpCidr>,
}

impl Machine {
    /// `None` for a node without a zone, or without an address of this IP version.
    fn of(node: &Node, is_ipv4: bool) -> Option<Machine> {
        let zone = Some(zone_label(node)).filter(|zone| !zone.is_empty())?;
        let addresses: Vec<IpAddr> = internal_addresses(node).filter(|address| !address.is_loopback()).collect();
        let address = *addresses.iter().find(|address| address.is_ipv4() == is_ipv4)?;
        Some(Machine {
            name: name(&node.metadata).to_owned(),
            zone: zone.to_owned(),
            agent: SocketAddr::new(address, agent_port(node)),
            addresses,
            pod_ranges: pod_ranges(node).collect(),
        })
    }
}

/// Empty unless this node has a zone, and there are other zones, but not too many.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct Machines {
    pub own_zone: String,
    own_position: usize,
    /// Ordered by name.
    pub by_zone: BTreeMap<String, Vec<Machine>>,
}

impl Machines {
    pub fn new(all: &BTreeMap<String, Machine>, own_name: &str) -> Machines {
        let mut by_zone: BTreeMap<String, Vec<Machine>> = BTreeMap::new();
        for machine in all.values() {
            by_zone.entry(machine.zone.clone()).or_default().push(machine.clone());
        }
        if !(2..=MAX_PROBED_ZONES).contains(&by_zone.len()) {
            return Machines::default();
        }
        let Some(own) = all.get(own_name) else { return Machines::default() };
        let own_position = by_zone[&own.zone].partition_point(|machine| machine.name < own.name);
        Machines { own_zone: own.zone.clone(), own_position, by_zone }
    }

    pub fn has_targets(&self) -> bool {
        !self.by_zone.is_empty()
    }

    /// Whether this is one of the few nodes that speak for their zone.
    pub fn is_among_first(&self) -> bool {
        self.own_position < USUAL_TARGETS
    }

    /// The machines of a zone that this node always probes. The nodes of one zone spread their probes evenly over another one.
    pub fn usual_targets(&self, zone: &str) -> impl Iterator<Item = &Machine> {
        let machines = &self.by_zone[zone];
        let (first, count) = if zone == self.own_zone {
            (self.own_position + 1, USUAL_TARGETS.min(machines.len() - 1))
        } else {
            (self.first_target(machines), self.usual_count(machines))
        };
        (0..count).map(move |step| &machines[(first + step) % machines.len()])
    }

    /// Machines of another zone that are far apart, since neighbours by name often share a rack.
    pub fn further_targets(&self, zone: &str) -> impl Iterator<Item = &Machine> {
        let machines = &self.by_zone[zone];
        let usual = self.usual_count(machines);
        let others = machines.len() - usual;
        let count = others.min(FURTHER_TARGETS);
        let first = self.first_target(machines) + usual;
        (0..count).map(move |step| &machines[(first + step * others / count) % machines.len()])
    }

    /// A small zone's nodes probe more machines of a somewhat larger one, so that each machine there has a witness outside its
    /// zone.
    fn usual_count(&self, machines: &[Machine]) -> usize {
        let share = machines.len().div_ceil(self.by_zone[&self.own_zone].len());
        let count = if machines.len() <= USUAL_TARGETS + FURTHER_TARGETS { share.max(USUAL_TARGETS) } else { USUAL_TARGETS };
        count.min(machines.len())
    }

    fn first_target(&self, machines: &[Machine]) -> usize {
        self.own_position * machines.len() / self.by_zone[&self.own_zone].len()
    }
}

/// Publishes the machines after each change. While no master answers, they stay as they are.
pub async fn follow(nodes: Arc<Informer<Node>>, own_name: &str, is_ipv4: bool, found: watch::Sender<Arc<Machines>>) {
    let (all, mut changes) = watch::channel(BTreeMap::new());
    nodes.on_change(move |change| {
        let name = name(&change.object().metadata).to_owned();
        let machine = if matches!(change, Change::Deleted(_)) { None } else { Machine::of(change.object(), is_ipv4) };
        all.send_if_modified(|all| {
            let before = match machine.clone() {
                Some(machine) => all.insert(name, machine),
                None => all.remove(&name),
            };
            before != machine
        });
    });
    nodes.synced().await;
    loop {
        let machines = Machines::new(&changes.borrow_and_update(), own_name);
        found.send_replace(Arc::new(machines));
        tokio::time::sleep(BATCH_INTERVAL).await;
        if changes.changed().await.is_err() {
            return;
        }
    }
}

#[cfg(test)]
pub mod tests {
    use std::collections::BTreeSet;

    use proptest::prelude::*;

    use super::*;

    /// Zones `a`, `b`, … of these sizes, with the machines `a0`, `a1`, …
    pub fn cluster(sizes: &[u8]) -> BTreeMap<String, Machine> {
        let mut all = BTreeMap::new();
        for (letter, size) in (b'a'..).zip(sizes) {
            for number in 0..*size {
                let zone = char::from(letter).to_string();
                let address = IpAddr::from([10, 0, letter, number]);
                let name = format!("{zone}{number}");
                let agent = SocketAddr::new(address, 10250);
                all.insert(name.clone(), Machine { name, zone, agent, addresses: vec![address], pod_ranges: Vec::new() });
            }
        }
        all
    }

    #[test]
    fn nobody_probes_with_one_zone_or_too_many() {
        for (zones, expected) in [(1, false), (2, true), (MAX_PROBED_ZONES, true), (MAX_PROBED_ZONES + 1, false)] {
            assert_eq!(Machines::new(&cluster(&vec![2; zones]), "a0").has_targets(), expected, "{zones} zones");
        }
        assert!(!Machines::new(&cluster(&[2, 2]), "without-zone").has_targets());
    }

    #[test]
    fn a_single_node_probes_all_machines_of_a_small_zone() {
        assert_eq!(Machines::new(&cluster(&[1, 8]), "a0").usual_targets("b").count(), 8);
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(48))]
        #[test]
        fn each_machine_has_two_witnesses_and_each_node_few_targets(sizes in prop::collection::vec(1_u8..25, 2..5)) {
            let all = cluster(&sizes);
            let mut witnesses: BTreeMap<String, usize> = BTreeMap::new();
            for own in all.keys() {
                let machines = Machines::new(&all, own);
                for zone in machines.by_zone.keys() {
                    let mut targets: Vec<&String> = machines.usual_targets(zone).map(|target| &target.name).collect();
                    for target in &targets {
                        *witnesses.entry((*target).clone()).or_default() += 1;
                    }
                    if *zone != machines.own_zone {
                        targets.extend(machines.further_targets(zone).map(|target| &target.name));
                    }
                    prop_assert!(targets.len() <= USUAL_TARGETS + FURTHER_TARGETS && !targets.contains(&own));
                    prop_assert_eq!(targets.iter().collect::<BTreeSet<_>>().len(), targets.len());
                }
            }
            prop_assert!(all.keys().all(|name| witnesses[name] >= 2.min(all.len() - 1)));
        }
    }
}
