//! Which nodes a pod may run on: node affinity, taints and tolerations, and host ports, parsed so that they are cheap to evaluate.
//! The scheduler, the controllers and the nodes must agree on these rules.

use std::time::Duration;

use k8s_openapi::jiff::Timestamp;
use std::{
    collections::{BTreeMap, BTreeSet},
    net::IpAddr,
};

use k8s_openapi::api::core::v1 as core;
use trireme_primitives::{
    ip_cidr::IpCidr,
    pod_resources::is_sidecar,
    selector::{Operator, Requirement},
};

pub type LabelMap = BTreeMap<String, String>;

/// The taint that confirms that a node is off and its pods no longer run.
pub const OUT_OF_SERVICE: &str = "node.kubernetes.io/out-of-service";
/// The taint of a node that is being fenced, or has been. Its value names who does that. Unlike an annotation, a node cannot set it.
pub const FENCING: &str = "trireme.io/fencing";
/// The taint with which a node of `--cloud-provider external` registers. Its provider removes it.
pub const UNINITIALIZED: &str = "node.cloudprovider.kubernetes.io/uninitialized";
/// The annotation in which such a node names its own addresses, separated by commas.
pub const PROVIDED_ADDRESSES: &str = "alpha.kubernetes.io/provided-node-ip";
/// The annotation of a Node with the hardware address of its interface. By this, others know which node answers for an address.
pub const HARDWARE_ADDRESS: &str = "trireme.io/hardware-address";
/// Nodes with this label get no traffic of load balancers.
pub const NOT_BALANCED: &str = "node.kubernetes.io/exclude-from-external-load-balancers";

/// One of `nodeSelectorTerms`. All its requirements must match. A term without requirements matches no node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NodeTerm {
    labels: Vec<Requirement>,
    /// Requirements for `metadata.name`, the only field that Kubernetes supports here.
    name: Vec<Requirement>,
}

impl NodeTerm {
    pub fn new(term: &core::NodeSelectorTerm) -> Self {
        Self { labels: requirements(&term.match_expressions), name: requirements(&term.match_fields) }
    }

    pub fn matches(&self, name: &str, labels: &LabelMap) -> bool {
        if self.labels.is_empty() && self.name.is_empty() {
            return false;
        }
        let listed = |field: &Requirement| field.key == "metadata.name" && field.values.iter().any(|value| value == name);
        self.name.iter().all(|field| match field.operator {
            Operator::In => listed(field),
            Operator::NotIn => field.key == "metadata.name" && !listed(field),
            _ => false,
        }) && self.labels.iter().all(|requirement| requirement.matches(labels))
    }

    /// The names of the only nodes that can match, if the term has such a list.
    fn only_names(&self) -> Option<BTreeSet<&str>> {
        self.name
            .iter()
            .filter(|field| field.operator == Operator::In)
            .map(|field| field.values.iter().map(String::as_str).collect::<BTreeSet<_>>())
            .reduce(|left, right| left.intersection(&right).copied().collect())
    }
}

fn node_requirement(requirement: &core::NodeSelectorRequirement) -> Option<Requirement> {
    let operator = match requirement.operator.as_str() {
        "In" => Operator::In,
        "NotIn" => Operator::NotIn,
        "Exists" => Operator::Exists,
        "DoesNotExist" => Operator::DoesNotExist,
        "Gt" => Operator::GreaterThan,
        "Lt" => Operator::LessThan,
        _ => return None,
    };
    let mut values = requirement.values.clone().unwrap_or_default();
    values.sort_unstable();
    values.dedup();
    Some(Requirement { key: requirement.key.clone(), operator, values })
}

/// A pod's `nodeSelector` and node affinity.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct NodeAffinity {
    selector: LabelMap,
    /// If present, one of these terms must match.
    required: Option<Vec<NodeTerm>>,
    /// Weights and terms.
    pub preferred: Vec<(i64, NodeTerm)>,
}

impl NodeAffinity {
    pub fn new(spec: &core::PodSpec) -> Self {
        let affinity = spec.affinity.as_ref().and_then(|affinity| affinity.node_affinity.as_ref());
        let required = affinity.and_then(|affinity| affinity.required_during_scheduling_ignored_during_execution.as_ref());
        let preferred = affinity.and_then(|affinity| affinity.preferred_during_scheduling_ignored_during_execution.as_ref());
        Self {
            selector: spec.node_selector.clone().unwrap_or_default(),
            required: required.map(|selector| selector.node_selector_terms.iter().map(NodeTerm::new).collect()),
            preferred: preferred
                .into_iter()
                .flatten()
                .map(|preferred| (i64::from(preferred.weight), NodeTerm::new(&preferred.preference)))
                .collect(),
        }
    }

    /// Whether the pod may run on the node with this name and these labels.
    pub fn matches(&self, name: &str, labels: &LabelMap) -> bool {
        self.selector.iter().all(|(key, value)| labels.get(key) == Some(value))
            && self.required.as_ref().is_none_or(|terms| terms.iter().any(|term| term.matches(name, labels)))
    }

    /// The names of the only nodes that can match, if every required term has such a list. Pods of a DaemonSet have one.
    pub fn only_names(&self) -> Option<BTreeSet<&str>> {
        let terms = self.required.as_ref().filter(|terms| !terms.is_empty())?;
        let mut names = BTreeSet::new();
        for term in terms {
            names.extend(term.only_names()?);
        }
        Some(names)
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TaintEffect {
    NoSchedule,
    PreferNoSchedule,
    NoExecute,
}

impl TaintEffect {
    fn parse(text: &str) -> Option<Self> {
        match text {
            "NoSchedule" => Some(Self::NoSchedule),
            "PreferNoSchedule" => Some(Self::PreferNoSchedule),
            "NoExecute" => Some(Self::NoExecute),
            _ => None,
        }
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Taint {
    pub key: String,
    pub value: String,
    pub effect: TaintEffect,
}

impl Taint {
    pub fn new(taint: &core::Taint) -> Option<Self> {
        let effect = TaintEffect::parse(&taint.effect)?;
        Some(Self { key: taint.key.clone(), value: taint.value.clone().unwrap_or_default(), effect })
    }

    pub fn is_tolerated_by(&self, tolerations: &[Toleration]) -> bool {
        tolerations.iter().any(|toleration| toleration.tolerates(self))
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Toleration {
    /// An empty key tolerates taints with any key.
    key: String,
    operator: TolerationOperator,
    /// `None` tolerates all effects.
    effect: Option<TaintEffect>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
enum TolerationOperator {
    Exists,
    Equal(String),
    /// The taint's value must be a larger number (KEP-5471).
    GreaterThan(i64),
    /// The taint's value must be a smaller number (KEP-5471).
    LessThan(i64),
}

impl Toleration {
    pub fn new(toleration: &core::Toleration) -> Option<Self> {
        let value = toleration.value.clone().unwrap_or_default();
        let operator = match toleration.operator.as_deref().unwrap_or_default() {
            "" | "Equal" => TolerationOperator::Equal(value),
            "Exists" => TolerationOperator::Exists,
            "Gt" => TolerationOperator::GreaterThan(value.parse().ok()?),
            "Lt" => TolerationOperator::LessThan(value.parse().ok()?),
            _ => return None,
        };
        let effect = match toleration.effect.as_deref().unwrap_or_default() {
            "" => None,
            text => Some(TaintEffect::parse(text)?),
        };
        Some(Self { key: toleration.key.clone().unwrap_or_default(), operator, effect })
    }

    pub fn tolerates(&self, taint: &Taint) -> bool {
        self.effect.is_none_or(|effect| effect == taint.effect)
            && (self.key.is_empty() || self.key == taint.key)
            && match &self.operator {
                TolerationOperator::Exists => true,
                TolerationOperator::Equal(value) => *value == taint.value,
                TolerationOperator::GreaterThan(bound) => taint.value.parse::<i64>().is_ok_and(|value| value > *bound),
                TolerationOperator::LessThan(bound) => taint.value.parse::<i64>().is_ok_and(|value| value < *bound),
            }
    }

    /// Whether it can tolerate taints with the effect `PreferNoSchedule`.
    pub fn tolerates_prefer_no_schedule(&self) -> bool {
        self.effect.is_none_or(|effect| effect == TaintEffect::PreferNoSchedule)
    }
}

/// A port of the node that a pod uses.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct HostPort {
    pub port: i32,
    pub protocol: String,
    pub address: String,
}

impl HostPort {
    pub fn conflicts(&self, other: &Self) -> bool {
        const ANY: &str = "0.0.0.0";
        self.port == other.port
            && self.protocol == other.protocol
            && (self.address == other.address || self.address == ANY || other.address == ANY)
    }
}

/// The ports of the node that the containers and sidecars of a pod use.
pub fn host_ports(spec: &core::PodSpec) -> Vec<HostPort> {
    let sidecars = spec.init_containers.iter().flatten().filter(|container| is_sidecar(container));
    let ports = spec.containers.iter().chain(sidecars).flat_map(|container| container.ports.iter().flatten());
    let given =
        |text: &Option<String>, default: &str| text.clone().filter(|text| !text.is_empty()).unwrap_or_else(|| default.to_owned());
    ports
        .filter_map(|port| {
            let number = port.host_port.filter(|number| *number > 0)?;
            Some(HostPort { port: number, protocol: given(&port.protocol, "TCP"), address: given(&port.host_ip, "0.0.0.0") })
        })
        .collect()
}

/// Whether the node's condition `Ready` is true.
pub fn is_ready(node: &core::Node) -> bool {
    let mut conditions = node.status.iter().flat_map(|status| status.conditions.iter().flatten());
    conditions.any(|condition| condition.type_ == "Ready" && condition.status == "True")
}

/// Whether the node sends no heartbeats, so that its condition `Ready` is unknown.
pub fn is_silent(node: &core::Node) -> bool {
    let mut conditions = node.status.iter().flat_map(|status| status.conditions.iter().flatten());
    conditions.any(|condition| condition.type_ == "Ready" && condition.status == "Unknown")
}

/// For how long the node has been silent, by the clock of the leader that marked it. `None` if it is not silent.
pub fn silent_for(node: &core::Node, now: Timestamp) -> Option<Duration> {
    let mut conditions = node.status.iter().flat_map(|status| status.conditions.iter().flatten());
    let ready = conditions.find(|condition| condition.type_ == "Ready" && condition.status == "Unknown")?;
    let time = ready.last_transition_time.as_ref().and_then(|since| now.duration_since(since.0).try_into().ok());
    Some(time.unwrap_or_default())
}

pub fn taints(node: &core::Node) -> &[core::Taint] {
    node.spec.as_ref().and_then(|spec| spec.taints.as_deref()).unwrap_or_default()
}

pub fn has_taint(node: &core::Node, key: &str) -> bool {
    taints(node).iter().any(|taint| taint.key == key)
}

pub fn internal_addresses(node: &core::Node) -> impl Iterator<Item = IpAddr> {
    let known = node.status.iter().flat_map(|status| status.addresses.iter().flatten());
    known.filter(|address| address.type_ == "InternalIP").filter_map(|address| address.address.parse().ok())
}

/// Whether a resource is one that an operator or a device plug-in adds to a node.
pub fn is_extended(resource: &str) -> bool {
    resource.contains('/') && !resource.contains("kubernetes.io/")
}

/// The port of the node's kubelet API.
pub fn agent_port(node: &core::Node) -> u16 {
    const DEFAULT_PORT: u16 = 10250;
    let endpoint = node.status.as_ref().and_then(|status| status.daemon_endpoints.as_ref()?.kubelet_endpoint.as_ref());
    let port = endpoint.and_then(|endpoint| u16::try_from(endpoint.port).ok());
    port.filter(|port| *port != 0).unwrap_or(DEFAULT_PORT)
}

/// The first range comes twice, as two fields have it.
pub fn pod_ranges(node: &core::Node) -> impl Iterator<Item = IpCidr> {
    let texts = node.spec.iter().flat_map(|spec| spec.pod_cidrs.iter().flatten().chain(&spec.pod_cidr));
    texts.filter_map(|range| range.parse().ok())
}

fn requirements(list: &Option<Vec<core::NodeSelectorRequirement>>) -> Vec<Requirement> {
    list.iter().flatten().filter_map(node_requirement).collect()
}
