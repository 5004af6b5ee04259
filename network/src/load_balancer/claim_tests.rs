//! Nodes on a simulated network, which can be divided, and can lose packets.

use std::collections::VecDeque;

use proptest::prelude::*;
use rand::{RngExt, SeedableRng, rngs::SmallRng};

use super::*;

struct Node {
    mac: MacAddress,
    claim: Claim,
    /// Whether its kernel answers for the address.
    has_address: bool,
    is_running: bool,
    agent_runs: bool,
    /// Nodes hear only those in the same part of the network.
    part: usize,
}

struct Network {
    nodes: Vec<Node>,
    now: Duration,
    packets: usize,
    /// The nodes to which clients were told to turn.
    announced: BTreeSet<usize>,
    /// The node that misses half of what it should hear.
    lossy: Option<usize>,
    random: SmallRng,
}

impl Network {
    /// Nodes in the order of their ranks. `macs` are the last bytes of their hardware addresses.
    fn new(macs: &[u8]) -> Self {
        let node = |(rank, mac): (usize, &u8)| {
            let mac = MacAddress([2, 0, 0, 0, 0, *mac]);
            Node { mac, claim: Claim::new(mac, candidacy(rank)), has_address: false, is_running: true, agent_runs: true, part: 0 }
        };
        // A clock that starts at zero would hide mistakes.
        Self {
            nodes: macs.iter().enumerate().map(node).collect(),
            now: Duration::from_secs(1000),
            packets: 0,
            announced: BTreeSet::new(),
            lossy: None,
            random: SmallRng::seed_from_u64(1),
        }
    }

    fn hears(&self, listener: usize, speaker: usize) -> bool {
        let listener = &self.nodes[listener];
        let speaker_node = &self.nodes[speaker];
        listener.mac != speaker_node.mac && listener.is_running && speaker_node.is_running && listener.part == speaker_node.part
    }

    fn hear(&mut self, listener: usize, speaker: usize) -> Vec<(usize, Action)> {
        if !self.hears(listener, speaker) || !self.nodes[listener].agent_runs {
            return Vec::new();
        }
        if self.lossy == Some(listener) && self.random.random_bool(0.5) {
            return Vec::new();
        }
        let from = self.nodes[speaker].mac;
        self.nodes[listener].claim.hear(from, self.now).into_iter().map(|action| (listener, action)).collect()
    }

    fn step(&mut self) {
        self.now += TICK;
        for index in 0..self.nodes.len() {
            if !self.nodes[index].is_running || !self.nodes[index].agent_runs {
                continue;
            }
            let actions = self.nodes[index].claim.tick(self.now);
            let mut queue: VecDeque<(usize, Action)> = actions.into_iter().map(|action| (index, action)).collect();
            while let Some((actor, action)) = queue.pop_front() {
                self.packets += 1;
                match action {
                    Action::Take => self.nodes[actor].has_address = true,
                    Action::GiveUp => self.nodes[actor].has_address = false,
                    Action::Announce => {
                        self.announced.insert(actor);
                        for listener in 0..self.nodes.len() {
                            queue.extend(self.hear(listener, actor));
                        }
                    }
                    Action::Probe(to) => {
                        for speaker in 0..self.nodes.len() {
                            let is_asked = to.is_none_or(|to| to == self.nodes[speaker].mac);
                            if self.nodes[speaker].has_address && is_asked {
                                queue.extend(self.hear(actor, speaker));
                            }
                        }
                    }
                }
            }
        }
    }

    fn run(&mut self, time: Duration) {
        let end = self.now + time;
        while self.now < end {
            self.step();
        }
    }

    /// The ranks of the running nodes that have the address.
    fn holders(&self) -> Vec<usize> {
        (0..self.nodes.len()).filter(|index| self.nodes[*index].is_running && self.nodes[*index].has_address).collect()
    }

    fn kill(&mut self, index: usize) {
        self.nodes[index].is_running = false;
        self.nodes[index].has_address = false;
    }

    fn revive(&mut self, index: usize) {
        let now = self.now;
        let node = &mut self.nodes[index];
        node.is_running = true;
        node.claim = if node.has_address {
            Claim::resumed(node.mac, candidacy(index), now)
        } else {
            Claim::new(node.mac, candidacy(index))
        };
    }

    /// Tells the first in line that all others are as suitable.
    fn make_equal(&mut self) {
        let equals = self.nodes[1..].iter().map(|node| node.mac).collect();
        self.nodes[0].claim.set_candidacy(Candidacy { equals, ..candidacy(0) });
    }

    fn cut_off(&mut self, index: usize) {
        let node = &mut self.nodes[index];
        node.part = 1;
        node.claim.set_candidacy(Candidacy { is_away: true, ..node.claim.candidacy.clone() });
    }
}

fn candidacy(rank: Rank) -> Candidacy {
    Candidacy { rank, ..Candidacy::default() }
}

const SECOND: Duration = Duration::from_secs(1);

#[test]
fn the_next_in_line_takes_over_in_less_than_two_seconds() {
    let mut network = Network::new(&[9, 5, 7, 1]);
    network.run(SECOND);
    assert_eq!(network.holders(), [0]);
    network.kill(0);
    network.run(SECOND);
    assert_eq!(network.holders(), [1]);
    network.kill(1);
    network.run(Duration::from_millis(1600));
    assert_eq!(network.holders(), [2]);
    // The first in line comes back, and leaves the address to a less suitable node for some time.
    network.revive(0);
    network.run(5 * SECOND);
    assert_eq!(network.holders(), [2]);
    network.run(7 * SECOND);
    assert_eq!(network.holders(), [0]);
}

#[test]
fn a_node_that_comes_back_leaves_the_address_to_its_equal() {
    let mut network = Network::new(&[1, 2, 3]);
    network.run(SECOND);
    network.kill(0);
    network.run(5 * SECOND);
    network.revive(0);
    network.make_equal();
    network.announced.clear();
    network.run(60 * SECOND);
    // Two probes get lost.
    network.nodes[0].part = 1;
    network.run(2 * TICK);
    network.nodes[0].part = 0;
    network.run(SECOND);
    assert_eq!((network.holders(), network.announced.len()), (vec![1], 0));

    // The other one is no longer as suitable.
    network.nodes[0].claim.set_candidacy(candidacy(0));
    network.run(9 * SECOND);
    assert_eq!(network.holders(), [1]);
    network.run(3 * SECOND);
    assert_eq!(network.holders(), [0]);
}

#[test]
fn a_node_that_loses_packets_leaves_the_address_to_a_holder_that_answers() {
    for lossy in [0, 2] {
        let mut network = Network::new(&[1, 2, 3]);
        network.nodes[1].has_address = true;
        network.revive(1);
        network.make_equal();
        network.run(5 * SECOND);
        network.announced.clear();
        network.lossy = Some(lossy);
        network.run(3600 * SECOND);
        assert_eq!((network.holders(), network.announced.len()), (vec![1], 0), "{lossy} loses packets");
    }
}

#[test]
fn the_address_leaves_an_evacuated_zone_at_once() {
    let mut network = Network::new(&[1, 2]);
    network.run(5 * SECOND);
    let evacuated = [network.nodes[0].mac].into();
    network.nodes[0].claim.set_candidacy(Candidacy { is_away: true, ..candidacy(1) });
    network.nodes[1].claim.set_candidacy(Candidacy { evacuated, ..candidacy(0) });
    network.run(TICK);
    assert_eq!(network.holders(), [1]);
}

#[test]
fn the_first_in_line_takes_over_from_an_equal_that_dies() {
    let mut network = Network::new(&[1, 2]);
    network.kill(0);
    network.run(5 * SECOND);
    network.revive(0);
    network.make_equal();
    network.run(5 * SECOND);
    network.kill(1);
    network.run(SECOND);
    assert_eq!(network.holders(), [0]);
}

#[test]
fn a_node_that_was_cut_off_draws_no_clients_away_when_it_returns() {
    for (holder, away, ticks) in (0..3).flat_map(|a| (0..3).flat_map(move |b| (25..50).map(move |ticks| (a, b, ticks)))) {
        let mut network = Network::new(&[1, 2, 3]);
        network.nodes[holder].has_address = true;
        network.revive(holder);
        network.make_equal();
        network.run(5 * SECOND);
        assert_eq!(network.holders(), [holder]);
        network.cut_off(away);
        network.run(ticks * TICK);
        let serving: Vec<usize> = network.holders().into_iter().filter(|node| *node != away).collect();
        network.nodes[away].part = 0;
        network.announced.clear();
        network.run(30 * SECOND);
        assert_eq!(network.holders(), serving, "{holder} had it, and {away} was away for {ticks} ticks");
        assert!(!network.announced.contains(&away), "{holder} had it, and {away} was away for {ticks} ticks");
    }
}

#[test]
fn the_last_holder_announces_the_address_after_all_nodes_were_cut_off_from_each_other() {
    let mut network = Network::new(&[1, 2, 3]);
    network.run(SECOND);
    for index in 0..3 {
        network.cut_off(index);
        network.nodes[index].part = index;
    }
    network.run(10 * SECOND);
    assert_eq!(network.holders(), [0, 1, 2]);
    network.announced.clear();
    for node in &mut network.nodes {
        node.part = 0;
        node.claim.candidacy.is_returning = true;
    }
    network.run(SECOND);
    assert_eq!((network.holders().len(), Vec::from_iter(network.announced.clone())), (1, network.holders()));
}

#[test]
fn a_holder_has_the_last_word_after_a_node_that_cannot_hear_it() {
    let [own, deaf] = [1, 2].map(|last| MacAddress([2, 0, 0, 0, 0, last]));
    let mut claim = Claim::new(own, candidacy(0));
    let mut now = Duration::from_secs(1000);
    for _ in 0..50 {
        now += TICK;
        claim.tick(now);
    }
    assert_eq!([claim.hear(deaf, now), claim.hear(deaf, now + TICK / 4)], [vec![Action::Announce], Vec::new()]);
    let announces = [1, 2, 3, 4, 5, 6].map(|ticks| claim.tick(now + ticks * TICK).contains(&Action::Announce));
    assert_eq!(announces, [true, true, true, true, false, false]);
}

#[test]
fn an_agent_that_finds_an_old_address_leaves_it_to_the_node_that_took_over() {
    let mut network = Network::new(&[1, 2, 3]);
    network.run(SECOND);
    network.nodes[0].is_running = false;
    network.run(10 * SECOND);
    network.announced.clear();
    network.revive(0);
    network.make_equal();
    network.run(30 * SECOND);
    assert_eq!(network.holders(), [1]);
    assert!(!network.announced.contains(&0));
}

#[test]
fn the_second_and_the_third_may_die_together_with_the_first() {
    let mut network = Network::new(&[1, 2, 3, 4]);
    network.run(SECOND);
    (0..3).for_each(|index| network.kill(index));
    network.run(5 * SECOND);
    assert_eq!(network.holders(), [0; 0], "the fourth waits for a new ranking");
    network.nodes[3].claim.set_candidacy(candidacy(0));
    network.run(SECOND);
    assert_eq!(network.holders(), [3]);
}

#[test]
fn a_node_keeps_its_address_while_its_agent_restarts() {
    let mut network = Network::new(&[3, 2, 1]);
    network.run(SECOND);
    network.nodes[0].agent_runs = false;
    network.run(60 * SECOND);
    assert_eq!(network.holders(), [0]);
    network.nodes[0].agent_runs = true;
    network.nodes[0].claim = Claim::resumed(network.nodes[0].mac, candidacy(0), network.now);
    network.run(10 * SECOND);
    assert_eq!(network.holders(), [0]);
}

#[test]
fn two_nodes_that_both_believe_to_be_first_agree() {
    for macs in [[1, 2], [2, 1]] {
        let mut network = Network::new(&macs);
        network.nodes[1].claim = Claim::new(network.nodes[1].mac, candidacy(0));
        network.nodes[1].part = 1;
        network.run(10 * SECOND);
        assert_eq!(network.holders(), [0, 1]);
        network.nodes[1].part = 0;
        network.run(60 * SECOND);
        let winner = usize::from(macs[1] < macs[0]);
        assert_eq!(network.holders(), [winner], "the lower hardware address keeps it");
    }
}

#[test]
fn a_node_without_an_agent_is_not_fought_forever() {
    let mut network = Network::new(&[1, 2]);
    network.run(SECOND);
    network.nodes[0].agent_runs = false;
    // A new ranking no longer counts on the node.
    network.nodes[1].claim.set_candidacy(candidacy(0));
    network.run(20 * SECOND);
    network.packets = 0;
    network.run(60 * SECOND);
    assert!(network.packets < 60 * 6, "{} packets in a minute", network.packets);
}

proptest! {
    /// Whatever happened before: soon after the last fault, exactly one node has the address.
    #[test]
    fn nodes_agree_after_faults(
        macs in Just([1_u8, 2, 3, 4]).prop_shuffle(),
        faults in proptest::collection::vec((0_usize..4, 0_u8..6, 0_u64..15_000), 0..12),
    ) {
        let mut network = Network::new(&macs);
        for (node, fault, pause) in faults {
            match fault {
                0 => network.kill(node),
                1 => network.revive(node),
                4 => network.cut_off(node),
                5 => network.make_equal(),
                part => network.nodes[node].part = usize::from(part) - 2,
            }
            network.run(Duration::from_millis(pause));
        }
        (0..4).for_each(|node| network.nodes[node].part = 0);
        network.run(SECOND);
        (0..4).for_each(|node| network.nodes[node].claim.candidacy.is_away = false);
        network.run(30 * SECOND);
        let first = (0..4).find(|node| network.nodes[*node].is_running);
        // The fourth in line takes an address only after a new ranking.
        if first.is_some_and(|first| first < 3) {
            prop_assert_eq!(network.holders().len(), 1);
            let packets = network.packets;
            network.run(60 * SECOND);
            prop_assert_eq!(network.holders().len(), 1);
            prop_assert!(network.packets - packets < 60 * 5 * 4, "{} packets in a minute", network.packets - packets);
        }
    }
}
