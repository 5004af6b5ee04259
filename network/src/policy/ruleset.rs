//! The sets and chains that the policies need on this node. No I/O.
//!
//! A map leads from the address of an isolated pod to its chain. The chain returns if a rule allows the connection, and drops it
//! otherwise. A chain is named after its rules, and a set after what it selects. So pods with the same policies share a chain,
//! and when pods come and go, only elements change.

use std::{
    collections::{BTreeMap, BTreeSet},
    fmt::{self, Debug, Display},
    net::IpAddr,
    ops::RangeInclusive,
    sync::Arc,
};

use sha2::{Digest, Sha256};
use trireme_gateway_rules::names::FIRST_GATEWAY_PORT;
use trireme_placement::{
    nodes::LabelMap,
    traffic::{PeerGroup, PeerSlice},
};

use trireme_primitives::ip_cidr::IpCidr;

use super::model::{Block, Direction, Namespaces, PeerSelector, Peers, Policy, Port, Rule, numbers_of};
use crate::protocol::Protocol;

/// The keyword in rules, the type of addresses, and the end of the names of sets.
pub struct Version {
    pub keyword: &'static str,
    address: &'static str,
    pub suffix: u8,
}

pub const VERSIONS: [Version; 2] =
    [Version { keyword: "ip", address: "ipv4_addr", suffix: 4 }, Version { keyword: "ip6", address: "ipv6_addr", suffix: 6 }];

impl Version {
    fn has(&self, address: IpAddr) -> bool {
        address.is_ipv4() == (self.suffix == 4)
    }
}

#[derive(Debug, Default)]
pub struct Inputs {
    pub policies: Vec<Arc<Policy>>,
    pub namespaces: BTreeMap<String, LabelMap>,
    pub local_pods: Vec<PeerGroup>,
    /// Pods that run here although the API does not have them. They get no new connections if their namespace has a policy.
    pub unknown_pods: Vec<PeerGroup>,
    pub other_nodes: Vec<Arc<PeerSlice>>,
    pub built_in: Vec<PeerGroup>,
    /// The connections of this node's gateway do not count as the node's own.
    pub own_gateway: Vec<IpAddr>,
    pub gateways: Vec<IpAddr>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Ruleset {
    pub sets: BTreeMap<String, Set>,
    pub chains: BTreeMap<String, Vec<String>>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Set {
    /// `set` or `map`.
    pub kind: &'static str,
    pub declaration: String,
    pub elements: BTreeSet<Element>,
}

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Element {
    Address(IpAddr),
    Range(IpAddr, IpAddr),
    Port(IpAddr, u16),
    Twice(IpAddr),
    Jump(IpAddr, Arc<str>),
}

impl Element {
    fn address(&self) -> IpAddr {
        let (Self::Address(address)
        | Self::Range(address, _)
        | Self::Port(address, _)
        | Self::Twice(address)
        | Self::Jump(address, _)) = self;
        *address
    }

    /// How a command that deletes it names it.
    pub fn key(&self) -> String {
        if let Self::Jump(address, _) = self { address.to_string() } else { self.to_string() }
    }
}

impl Display for Element {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Range(first, last) if first != last => write!(formatter, "{first}-{last}"),
            Self::Address(address) | Self::Range(address, _) => write!(formatter, "{address}"),
            Self::Port(address, port) => write!(formatter, "{address} . {port}"),
            Self::Twice(address) => write!(formatter, "{address} . {address}"),
            Self::Jump(address, chain) => write!(formatter, "{address} : jump {chain}"),
        }
    }
}

/// The name of the direction's map and counter.
pub fn word(direction: Direction) -> &'static str {
    match direction {
        Direction::Ingress => "ingress",
        Direction::Egress => "egress",
    }
}

pub fn build(inputs: &Inputs) -> Ruleset {
    let mut builder = Builder::new(inputs);
    let mut isolated = Vec::new();
    for direction in [Direction::Ingress, Direction::Egress] {
        let mut jumps = Vec::new();
        for pod in &inputs.local_pods {
            let Some(rules) = builder.rules_of(pod, direction) else { continue };
            jumps.extend(builder.add_chain(pod, direction, rules));
        }
        for pod in &inputs.unknown_pods {
            jumps.extend(builder.add_chain(pod, direction, Vec::new()));
        }
        isolated.extend(jumps.iter().map(|jump| Element::Twice(jump.address())));
        builder.add_sets(word(direction), "map", "ADDRESS : verdict", jumps);
    }
    builder.add_sets("itself", "set", "ADDRESS . ADDRESS", isolated);
    builder.add_sets("gateway", "set", "ADDRESS", inputs.own_gateway.iter().copied().map(Element::Address).collect());
    builder.ruleset
}

struct Builder<'a> {
    inputs: &'a Inputs,
    policies: BTreeMap<&'a str, Vec<&'a Policy>>,
    /// All pods of the cluster, by namespace.
    pods: BTreeMap<&'a str, Vec<&'a PeerGroup>>,
    ruleset: Ruleset,
}

impl<'a> Builder<'a> {
    fn new(inputs: &'a Inputs) -> Self {
        let mut builder = Builder { inputs, policies: BTreeMap::new(), pods: BTreeMap::new(), ruleset: Ruleset::default() };
        for policy in &inputs.policies {
            builder.policies.entry(policy.namespace()).or_default().push(policy);
        }
        let remote = inputs.other_nodes.iter().flat_map(|slice| &slice.groups);
        for group in remote.chain(&inputs.local_pods).chain(&inputs.built_in) {
            builder.pods.entry(&group.namespace).or_default().push(group);
        }
        builder
    }

    /// What each rule for the pod matches. `None` if the pod is not isolated.
    fn rules_of(&mut self, pod: &PeerGroup, direction: Direction) -> Option<Vec<String>> {
        let policies = self.policies.get(pod.namespace.as_str())?.iter().copied();
        let isolating: Vec<&[Rule]> =
            policies.filter(|policy| policy.selects(pod)).filter_map(|it| it.rules(direction)).collect();
        if isolating.is_empty() {
            return None;
        }
        Some(isolating.into_iter().flatten().flat_map(|rule| self.matches(rule, pod, direction)).collect())
    }

    fn matches(&mut self, rule: &Rule, pod: &PeerGroup, direction: Direction) -> Vec<String> {
        let peers = self.peer_matches(rule.peers.as_ref(), direction);
        let Some(ports) = &rule.ports else { return peers };
        let mut matches = Vec::new();
        let mut numbers: BTreeMap<Protocol, Vec<RangeInclusive<u128>>> = BTreeMap::new();
        for port in ports {
            match port {
                Port::Numbers(protocol, range) => {
                    numbers.entry(*protocol).or_default().push((*range.start()).into()..=(*range.end()).into());
                }
                Port::Named(protocol, name) if direction == Direction::Ingress => {
                    for number in numbers_of(pod, *protocol, name).map(u128::from) {
                        numbers.entry(*protocol).or_default().push(number..=number);
                    }
                }
                Port::Named(protocol, name) => matches.extend(self.named_port_matches(rule.peers.as_ref(), *protocol, name)),
            }
        }
        for (protocol, ranges) in numbers {
            let ports = port_list(ranges);
            matches.extend(peers.iter().map(|peer| format!("{peer} {} dport {ports}", protocol.name())));
            if direction == Direction::Egress && protocol == Protocol::Tcp {
                matches.extend(self.gateway_matches(&peers, &ports));
            }
        }
        matches
    }

    /// The gateway's own ports are arbitrary, so a policy sees the port that the pod has called, such as 443.
    fn gateway_matches(&mut self, peers: &[String], ports: &str) -> Vec<String> {
        if !self.has_sets("gateways") {
            self.add_sets("gateways", "set", "ADDRESS", self.inputs.gateways.iter().copied().map(Element::Address).collect());
        }
        let mut matches = Vec::new();
        for Version { keyword, suffix, .. } in VERSIONS {
            let gateway = format!("{keyword} daddr @gateways{suffix} tcp dport >= {FIRST_GATEWAY_PORT}");
            let of_version = peers.iter().filter(|peer| peer.split_once(' ').is_none_or(|(first, _)| first == keyword));
            matches.extend(of_version.map(|peer| format!("{peer} {gateway} ct original proto-dst {ports}")));
        }
        matches
    }

    fn peer_matches(&mut self, peers: Option<&Peers>, direction: Direction) -> Vec<String> {
        let Some(Peers { selectors, blocks }) = peers else { return vec![String::new()] };
        let mut names = Vec::new();
        if !selectors.is_empty() {
            let name = hashed_name("pods", selectors);
            if !self.has_sets(&name) {
                let addresses = self.selected(selectors).flat_map(|group| &group.addresses).copied();
                self.add_sets(&name, "set", "ADDRESS", addresses.map(Element::Address).collect());
            }
            names.push(name);
        }
        if !blocks.is_empty() {
            let name = hashed_name("ips", blocks);
            self.add_sets(&name, "set", "ADDRESS; flags interval", block_ranges(blocks));
            names.push(name);
        }
        let field = if direction == Direction::Ingress { "saddr" } else { "daddr" };
        let of_name = |name: String| VERSIONS.map(|it| format!("{} {field} @{name}{}", it.keyword, it.suffix));
        names.into_iter().flat_map(of_name).collect()
    }

    /// The number of a named port depends on the pod that is called.
    fn named_port_matches(&mut self, peers: Option<&Peers>, protocol: Protocol, port: &str) -> [String; 2] {
        let name = hashed_name("ports", &(peers, protocol, port));
        if !self.has_sets(&name) {
            let mut elements = Vec::new();
            let mut add = |group: &PeerGroup, is_peer: &dyn Fn(IpAddr) -> bool| {
                for number in numbers_of(group, protocol, port) {
                    let addresses = group.addresses.iter().copied().filter(|address| is_peer(*address));
                    elements.extend(addresses.map(|address| Element::Port(address, number)));
                }
            };
            for group in peers.iter().flat_map(|peers| self.selected(&peers.selectors)) {
                add(group, &|_| true);
            }
            if peers.is_none_or(|peers| !peers.blocks.is_empty()) {
                for group in self.pods.values().flatten() {
                    add(group, &|address| peers.is_none_or(|peers| peers.blocks.iter().any(|block| block.contains(address))));
                }
            }
            self.add_sets(&name, "set", "ADDRESS . inet_service", elements);
        }
        VERSIONS.map(|it| format!("{} daddr . {} dport @{name}{}", it.keyword, protocol.name(), it.suffix))
    }

    fn selected(&self, selectors: &[PeerSelector]) -> impl Iterator<Item = &'a PeerGroup> + use<'a> {
        let mut selected = Vec::new();
        for PeerSelector { namespaces, pods } in selectors {
            let names: Vec<&String> = match namespaces {
                Namespaces::Only(name) => vec![name],
                Namespaces::Matching(selector) => {
                    self.inputs.namespaces.iter().filter(|(_, labels)| selector.matches(labels)).map(|(name, _)| name).collect()
                }
            };
            let groups = names.into_iter().filter_map(|name| self.pods.get(name.as_str())).flatten();
            selected.extend(groups.copied().filter(|group| pods.matches(&group.labels)));
        }
        selected.into_iter()
    }

    /// Returns the elements that lead the pod's connections to the chain.
    fn add_chain(&mut self, pod: &PeerGroup, direction: Direction, matches: Vec<String>) -> Vec<Element> {
        let distinct: BTreeSet<String> = matches.into_iter().collect();
        let mut rules: Vec<String> = distinct.into_iter().map(|matched| format!("{matched} return")).collect();
        rules.push(format!("counter name \"{}-dropped\" drop", word(direction)));
        let name: Arc<str> = hashed_name("rules", &rules).into();
        self.ruleset.chains.insert(name.to_string(), rules);
        pod.addresses.iter().map(|address| Element::Jump(*address, name.clone())).collect()
    }

    fn has_sets(&self, name: &str) -> bool {
        self.ruleset.sets.contains_key(&format!("{name}4"))
    }

    /// One set for each IP version. `ADDRESS` in `element_type` stands for the version's type.
    fn add_sets(&mut self, name: &str, kind: &'static str, element_type: &str, elements: Vec<Element>) {
        for version in &VERSIONS {
            let declaration = format!("type {};", element_type.replace("ADDRESS", version.address));
            let elements = elements.iter().filter(|element| version.has(element.address())).cloned().collect();
            self.ruleset.sets.insert(format!("{name}{}", version.suffix), Set { kind, declaration, elements });
        }
    }
}

/// No text of an object becomes a part of a rule. The hash is one for which the author of a policy cannot find a collision.
fn hashed_name(prefix: &str, content: &impl Debug) -> String {
    let hash: String = Sha256::digest(format!("{content:?}"))[..12].iter().map(|byte| format!("{byte:02x}")).collect();
    format!("{prefix}-{hash}")
}

fn port_list(ranges: Vec<RangeInclusive<u128>>) -> String {
    match &merged(ranges).into_iter().map(range_text).collect::<Vec<_>>()[..] {
        [only] => only.clone(),
        several => format!("{{ {} }}", several.join(", ")),
    }
}

/// The blocks without their exceptions, as ranges that do not overlap: nftables takes no others.
fn block_ranges(blocks: &[Block]) -> Vec<Element> {
    let mut elements = Vec::new();
    for everything in ["0.0.0.0/0", "::/0"].into_iter().filter_map(|all| all.parse::<IpCidr>().ok()) {
        let numbers = |range: &IpCidr| Some(everything.index_of(range.first())?..=everything.index_of(range.last())?);
        let mut ranges = Vec::new();
        for block in blocks {
            let Some(whole) = numbers(&block.range) else { continue };
            ranges.extend(without(whole, block.except.iter().filter_map(numbers).collect()));
        }
        let addresses =
            merged(ranges).into_iter().filter_map(|range| everything.nth(*range.start()).zip(everything.nth(*range.end())));
        elements.extend(addresses.map(|(first, last)| Element::Range(first, last)));
    }
    elements
}

fn without(whole: RangeInclusive<u128>, holes: Vec<RangeInclusive<u128>>) -> Vec<RangeInclusive<u128>> {
    let mut parts = Vec::new();
    let (mut next, last) = whole.into_inner();
    for hole in merged(holes).into_iter().filter(|hole| *hole.start() <= last) {
        if *hole.start() > next {
            parts.push(next..=hole.start() - 1);
        }
        if *hole.end() >= last {
            return parts;
        }
        next = next.max(hole.end() + 1);
    }
    parts.push(next..=last);
    parts
}

/// Joins the ranges that overlap or touch.
fn merged(mut ranges: Vec<RangeInclusive<u128>>) -> Vec<RangeInclusive<u128>> {
    ranges.sort_by_key(|range| *range.start());
    let mut merged: Vec<RangeInclusive<u128>> = Vec::new();
    for range in ranges {
        match merged.last_mut() {
            Some(last) if *range.start() <= last.end().saturating_add(1) => *last = *last.start()..=*last.end().max(range.end()),
            _ => merged.push(range),
        }
    }
    merged
}

fn range_text(range: RangeInclusive<u128>) -> String {
    let (first, last) = range.into_inner();
    if first == last { first.to_string() } else { format!("{first}-{last}") }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn range() -> impl Strategy<Value = IpCidr> {
        (any::<u8>(), 24..=32_u8).prop_map(|(last, length)| IpCidr::new([255, 255, 255, last].into(), length).unwrap())
    }

    proptest! {
        #[test]
        fn each_address_of_a_block_is_in_exactly_one_range(
            blocks in prop::collection::vec((range(), prop::collection::vec(range(), 0..4)), 1..4),
        ) {
            let blocks: Vec<Block> = blocks.into_iter().map(|(range, except)| Block { range, except }).collect();
            let ranges = block_ranges(&blocks);
            for address in (0..=255).map(|last| IpAddr::from([255, 255, 255, last])) {
                let contains = |range: &&Element| matches!(range, Element::Range(first, last) if (first..=last).contains(&&address));
                let expected = blocks.iter().any(|block| block.contains(address));
                prop_assert_eq!(ranges.iter().filter(contains).count(), usize::from(expected), "{}", address);
            }
        }
    }

    #[test]
    fn a_block_may_reach_the_last_ipv6_address() {
        let block = Block { range: "::/0".parse().unwrap(), except: vec!["::/1".parse().unwrap(), "c000::/3".parse().unwrap()] };
        let ranges: Vec<String> = block_ranges(&[block]).iter().map(ToString::to_string).collect();
        assert_eq!(ranges, ["8000::-bfff:ffff:ffff:ffff:ffff:ffff:ffff:ffff", "e000::-ffff:ffff:ffff:ffff:ffff:ffff:ffff:ffff"]);
    }
}
