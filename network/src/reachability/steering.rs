//! Decides which machines new connections avoid. No I/O and no clock.
//!
//! A machine that answers again may have lost its pods, or may be about to stop them, because they were replaced. So the side
//! that was away stays avoided for as long as it was away, up to a limit. That side is this node's own zone if it reached no
//! other one.
//!
//! All nodes avoid an evacuated zone, with one exception: a node whose own links are bad avoids the other zones instead.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use trireme_placement::zones::{EvacuationCause, EvacuationSpec};
use trireme_primitives::ip_cidr::IpCidr;

use super::{
    machines::{Machine, Machines},
    observer::View,
};
use crate::avoided::{Avoided, NodeSet};

/// Long enough for a node to reconnect to a master, and for the EndpointSlices to follow.
const MAX_RETURNING_ROUNDS: u32 = 50;

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum FailureDomain {
    Zone(String),
    Machine(String),
}

/// What is known about zones that respond, but should get no traffic.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Warnings {
    pub evacuation: Option<EvacuationSpec>,
    pub are_own_links_bad: bool,
}

#[derive(Debug, Default)]
pub struct Steering {
    /// For how many more rounds each domain would be avoided if it answered now.
    remaining: BTreeMap<FailureDomain, u32>,
    /// The same for this node's own zone.
    own_remaining: u32,
    /// The silent and the returning domains of the last round.
    domains: [BTreeSet<FailureDomain>; 2],
    warnings: Warnings,
    machines: Arc<Machines>,
    avoided: Avoided,
}

impl Steering {
    /// Returns the machines to avoid, if they have changed.
    ///
    /// A machine or zone that responds again counts as returning for some more rounds. If all other zones were silent, and there
    /// are at least two, this node's own zone was cut off. Then the own zone counts as returning, and the others do not.
    pub fn next_round(&mut self, view: &View, warnings: Warnings, machines: &Arc<Machines>) -> Option<Avoided> {
        let zones = view.silent_zones.iter().cloned().map(FailureDomain::Zone);
        let silent: BTreeSet<FailureDomain> = zones.chain(view.silent.iter().cloned().map(FailureDomain::Machine)).collect();
        // With two zones, neither can tell which of them is away.
        let other_zones = machines.by_zone.len().saturating_sub(1);
        let is_cut_off = other_zones >= 2 && view.silent_zones.len() == other_zones;
        self.own_remaining = count(self.own_remaining, is_cut_off);
        for domain in &silent {
            self.remaining.entry(domain.clone()).or_default();
        }
        self.remaining.retain(|domain, rounds| {
            *rounds = count(*rounds, silent.contains(domain));
            *rounds > 0
        });
        let mut returning: BTreeSet<FailureDomain> = BTreeSet::new();
        let is_returning = self.own_remaining > 0 && !is_cut_off;
        if is_returning {
            self.remaining.retain(|domain, _| silent.contains(domain));
            returning.insert(FailureDomain::Zone(machines.own_zone.clone()));
        }
        returning.extend(self.remaining.keys().filter(|domain| !silent.contains(domain)).cloned());

        let domains = [silent, returning];
        if domains == self.domains && warnings == self.warnings && Arc::ptr_eq(machines, &self.machines) {
            return None;
        }
        let [silent, returning] = domains.each_ref().map(|domains| nodes_in(domains, machines));
        self.domains = domains;
        self.machines = machines.clone();
        let evacuated_zone = warnings.evacuation.as_ref().map(|evacuation| evacuation.zone.clone());
        let is_own_bad = |spec: &EvacuationSpec| spec.zone == machines.own_zone && spec.cause == EvacuationCause::BadLinks;
        let keeps_to_own_zone = warnings.are_own_links_bad || warnings.evacuation.as_ref().is_some_and(is_own_bad);
        let is_left =
            |zone: &&String| if keeps_to_own_zone { **zone != machines.own_zone } else { Some(*zone) == evacuated_zone.as_ref() };
        let evacuated = nodes_in(&machines.by_zone.keys().filter(is_left).cloned().map(FailureDomain::Zone).collect(), machines);
        let is_away = self.own_remaining > 0 || warnings.are_own_links_bad;
        let avoided = Avoided { silent, returning, evacuated, evacuated_zone, keeps_to_own_zone, is_away, is_returning };
        self.warnings = warnings;
        let previous = std::mem::replace(&mut self.avoided, avoided.clone());
        if previous == avoided { None } else { Some(avoided) }
    }
}

fn count(rounds: u32, is_away: bool) -> u32 {
    if is_away { (rounds + 1).min(MAX_RETURNING_ROUNDS) } else { rounds.saturating_sub(1) }
}

fn nodes_in(domains: &BTreeSet<FailureDomain>, machines: &Machines) -> NodeSet {
    let is_in = |machine: &&Machine| {
        domains.iter().any(|domain| match domain {
            FailureDomain::Zone(zone) => *zone == machine.zone,
            FailureDomain::Machine(name) => *name == machine.name,
        })
    };
    let found = || machines.by_zone.values().flatten().filter(is_in);
    let addresses = found().flat_map(|machine| &machine.addresses).copied().map(IpCidr::single);
    NodeSet {
        names: found().map(|machine| machine.name.clone()).collect(),
        addresses: found().flat_map(|machine| &machine.pod_ranges).copied().chain(addresses).collect(),
    }
}

#[cfg(test)]
mod tests {
    use super::{super::machines::tests::cluster, *};

    /// Each step has the zones that `a0` does not reach, for how many rounds, and then the silent and the returning machines.
    fn check(sizes: &[u8], steps: &[(&str, u32, &str)]) {
        let machines = Arc::new(Machines::new(&cluster(sizes), "a0"));
        let mut steering = Steering::default();
        let mut avoided = Avoided::default();
        for (zones, rounds, expected) in steps {
            let view = View { silent_zones: zones.split_whitespace().map(str::to_owned).collect(), ..View::default() };
            for _ in 0..*rounds {
                avoided = steering.next_round(&view, Warnings::default(), &machines).unwrap_or(avoided);
            }
            let list = |nodes: &NodeSet| nodes.names.iter().cloned().collect::<Vec<_>>().join(" ");
            let away = if avoided.is_away { " away" } else { "" };
            let actual = format!("{}|{}{away}", list(&avoided.silent), list(&avoided.returning));
            assert_eq!(actual, *expected, "{zones:?} for {rounds}");
        }
    }

    #[test]
    fn a_zone_stays_avoided_for_as_long_as_it_was_away() {
        check(&[1, 2, 1], &[("", 3, "|"), ("b", 5, "b0 b1|"), ("", 4, "|b0 b1"), ("", 1, "|")]);
        check(&[1, 2, 1], &[("b", 1000, "b0 b1|"), ("", 49, "|b0 b1"), ("", 1, "|")]);
        check(&[1, 1], &[("b", 100, "b0|"), ("", 1, "|b0")]);
    }

    #[test]
    fn only_the_nodes_of_a_zone_with_bad_links_keep_to_an_evacuated_zone() {
        let machines = Arc::new(Machines::new(&cluster(&[1, 1, 1]), "a0"));
        for (zone, cause, expected) in [
            ("b", EvacuationCause::BadLinks, "b0"),
            ("a", EvacuationCause::BadLinks, "b0 c0"),
            ("a", EvacuationCause::Manual, "a0"),
        ] {
            let evacuation = EvacuationSpec { zone: zone.to_owned(), cause, until: None };
            let warnings = Warnings { evacuation: Some(evacuation), are_own_links_bad: false };
            let avoided = Steering::default().next_round(&View::default(), warnings, &machines).unwrap();
            assert_eq!(Vec::from_iter(avoided.evacuated.names).join(" "), expected);
        }
    }

    #[test]
    fn a_zone_that_was_cut_off_uses_its_own_pods_and_then_avoids_them() {
        check(&[2, 1, 1], &[("b c", 100, "b0 c0| away"), ("c", 1, "c0|a0 a1 away"), ("", 48, "|a0 a1 away"), ("", 1, "|")]);
    }
}
