//! What a NetworkPolicy means. No I/O.

use std::{net::IpAddr, ops::RangeInclusive};

use k8s_openapi::{
    api::networking::v1::{IPBlock, NetworkPolicy, NetworkPolicyPeer, NetworkPolicyPort},
    apimachinery::pkg::{apis::meta::v1 as meta, util::intstr::IntOrString},
};
use serde_json::json;
use trireme_controlloop::ObjectKey;
use trireme_placement::{
    nodes::LabelMap,
    traffic::{PeerGroup, is_too_large},
};
use trireme_primitives::{ip_cidr::IpCidr, selector::LabelSelector};

use crate::protocol::Protocol;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Direction {
    Ingress,
    Egress,
}

#[derive(Debug)]
pub struct Policy {
    key: ObjectKey,
    pods: LabelSelector,
    /// `None` if the policy does not isolate its pods in that direction.
    ingress: Option<Vec<Rule>>,
    egress: Option<Vec<Rule>>,
}

/// `None` stands for all peers, and for all ports of all protocols.
#[derive(Debug)]
pub(super) struct Rule {
    pub peers: Option<Peers>,
    pub ports: Option<Vec<Port>>,
}

#[derive(Debug, Default)]
pub(super) struct Peers {
    pub selectors: Vec<PeerSelector>,
    pub blocks: Vec<Block>,
}

#[derive(Debug)]
pub(super) struct PeerSelector {
    pub namespaces: Namespaces,
    pub pods: LabelSelector,
}

#[derive(Debug)]
pub(super) enum Namespaces {
    Only(String),
    Matching(LabelSelector),
}

#[derive(Debug)]
pub(super) struct Block {
    pub range: IpCidr,
    pub except: Vec<IpCidr>,
}

#[derive(Debug)]
pub(super) enum Port {
    Numbers(Protocol, RangeInclusive<u16>),
    Named(Protocol, String),
}

impl Policy {
    /// The API server has validated the object. A part that cannot be read nevertheless allows nothing.
    pub fn new(object: &NetworkPolicy) -> Policy {
        let key = ObjectKey::of(object);
        let mut spec = object.spec.clone().unwrap_or_default();
        if is_too_large(object) {
            spec.ingress = None;
            spec.egress = None;
        }
        let isolates = |kind: &str| spec.policy_types.iter().flatten().any(|listed| listed == kind);
        let ingress = spec.ingress.iter().flatten().map(|rule| Rule::new(&key.namespace, &rule.from, &rule.ports));
        let egress = spec.egress.iter().flatten().map(|rule| Rule::new(&key.namespace, &rule.to, &rule.ports));
        Policy {
            pods: selector(spec.pod_selector.as_ref()),
            ingress: isolates("Ingress").then(|| ingress.collect()),
            egress: isolates("Egress").then(|| egress.collect()),
            key,
        }
    }

    pub(super) fn namespace(&self) -> &str {
        &self.key.namespace
    }

    pub(super) fn selects(&self, pod: &PeerGroup) -> bool {
        pod.namespace == self.key.namespace && self.pods.matches(&pod.labels)
    }

    pub(super) fn rules(&self, direction: Direction) -> Option<&[Rule]> {
        match direction {
            Direction::Ingress => self.ingress.as_deref(),
            Direction::Egress => self.egress.as_deref(),
        }
    }
}

/// A missing selector matches everything.
fn selector(selector: Option<&meta::LabelSelector>) -> LabelSelector {
    let Some(selector) = selector else { return LabelSelector::everything() };
    LabelSelector::from_json(&json!(selector)).unwrap_or_else(|_| LabelSelector::nothing())
}

impl Rule {
    fn new(namespace: &str, peers: &Option<Vec<NetworkPolicyPeer>>, ports: &Option<Vec<NetworkPolicyPort>>) -> Rule {
        let peers = peers.as_deref().filter(|peers| !peers.is_empty());
        let ports = ports.as_deref().filter(|ports| !ports.is_empty());
        Rule {
            peers: peers.map(|peers| Peers::new(namespace, peers)),
            ports: ports.map(|ports| ports.iter().filter_map(Port::new).collect()),
        }
    }

    fn allows(&self, peer: &Party, connection: &Connection) -> bool {
        let has_peer = self.peers.as_ref().is_none_or(|peers| peers.contains(peer));
        has_peer && self.ports.as_ref().is_none_or(|ports| ports.iter().any(|port| port.contains(connection)))
    }
}

impl Peers {
    fn new(namespace: &str, listed: &[NetworkPolicyPeer]) -> Peers {
        let mut peers = Peers::default();
        for peer in listed {
            if let Some(block) = &peer.ip_block {
                peers.blocks.extend(Block::new(block));
                continue;
            }
            let namespaces = match &peer.namespace_selector {
                Some(namespaces) => Namespaces::Matching(selector(Some(namespaces))),
                None => Namespaces::Only(namespace.to_owned()),
            };
            peers.selectors.push(PeerSelector { namespaces, pods: selector(peer.pod_selector.as_ref()) });
        }
        peers
    }

    fn contains(&self, party: &Party) -> bool {
        let selects = |selector: &PeerSelector| {
            party.pod.as_ref().is_some_and(|pod| {
                selector.namespaces.contains(&pod.namespace, &party.namespace_labels) && selector.pods.matches(&pod.labels)
            })
        };
        self.selectors.iter().any(selects) || self.blocks.iter().any(|block| block.contains(party.address))
    }
}

impl Namespaces {
    pub fn contains(&self, name: &str, labels: &LabelMap) -> bool {
        match self {
            Namespaces::Only(only) => only == name,
            Namespaces::Matching(selector) => selector.matches(labels),
        }
    }
}

impl Block {
    fn new(block: &IPBlock) -> Option<Block> {
        let except = block.except.iter().flatten().map(|range| range.parse().ok());
        Some(Block { range: block.cidr.parse().ok()?, except: except.collect::<Option<_>>()? })
    }

    pub fn contains(&self, address: IpAddr) -> bool {
        self.range.contains(address) && !self.except.iter().any(|range| range.contains(address))
    }
}

impl Port {
    fn new(port: &NetworkPolicyPort) -> Option<Port> {
        let protocol = Protocol::parse(port.protocol.as_deref().unwrap_or("TCP"))?;
        Some(match &port.port {
            None => Port::Numbers(protocol, 0..=u16::MAX),
            Some(IntOrString::String(name)) => Port::Named(protocol, name.clone()),
            Some(IntOrString::Int(first)) => {
                Port::Numbers(protocol, (*first).try_into().ok()?..=port.end_port.unwrap_or(*first).try_into().ok()?)
            }
        })
    }

    fn contains(&self, connection: &Connection) -> bool {
        match self {
            Port::Numbers(protocol, numbers) => *protocol == connection.protocol && numbers.contains(&connection.port),
            Port::Named(protocol, name) => {
                let mut numbers = connection.to.pod.iter().flat_map(|pod| numbers_of(pod, *protocol, name));
                *protocol == connection.protocol && numbers.any(|number| number == connection.port)
            }
        }
    }
}

/// The ports with this name. Each container may have one.
pub(super) fn numbers_of(pod: &PeerGroup, protocol: Protocol, name: &str) -> impl Iterator<Item = u16> {
    let named = pod.ports.iter().filter(move |port| port.name == name && Protocol::parse(&port.protocol) == Some(protocol));
    named.map(|port| port.port)
}

/// One end of a connection.
#[derive(Clone, Debug)]
pub struct Party {
    pub address: IpAddr,
    /// `None` if no selector can match it.
    pub pod: Option<PeerGroup>,
    pub namespace_labels: LabelMap,
}

#[derive(Clone, Debug)]
pub struct Connection {
    pub from: Party,
    pub to: Party,
    pub protocol: Protocol,
    pub port: u16,
}

/// What the policies of one end say.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Decision {
    /// No policy selects it.
    NotIsolated,
    /// A pod always reaches itself.
    Itself,
    /// `rule` counts from zero.
    Allowed { policy: ObjectKey, rule: usize },
    /// These policies select it, and none has a rule for the connection.
    Denied(Vec<ObjectKey>),
}

impl Decision {
    pub fn allows(&self) -> bool {
        !matches!(self, Decision::Denied(_))
    }
}

/// A connection is made if both directions allow it.
pub fn decide(policies: &[Policy], direction: Direction, connection: &Connection) -> Decision {
    let (subject, peer) = match direction {
        Direction::Ingress => (&connection.to, &connection.from),
        Direction::Egress => (&connection.from, &connection.to),
    };
    if subject.address == peer.address {
        return Decision::Itself;
    }
    let Some(pod) = &subject.pod else { return Decision::NotIsolated };
    let mut isolating = Vec::new();
    for policy in policies.iter().filter(|policy| policy.selects(pod)) {
        let Some(rules) = policy.rules(direction) else { continue };
        if let Some(rule) = rules.iter().position(|rule| rule.allows(peer, connection)) {
            return Decision::Allowed { policy: policy.key.clone(), rule };
        }
        isolating.push(policy.key.clone());
    }
    if isolating.is_empty() { Decision::NotIsolated } else { Decision::Denied(isolating) }
}
