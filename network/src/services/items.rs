//! The contents of the nftables table for one Service. `script.rs` explains the table.

use std::{
    collections::BTreeMap,
    fmt::Write,
    net::{IpAddr, SocketAddr},
    sync::Arc,
};

use sha2::{Digest, Sha256};
use trireme_primitives::ip_cidr::IpCidr;

use super::service_plan::{Frontend, FrontendKind, PortAction, PortPlan, ServicePlan, TrafficPolicy};
use crate::protocol::Protocol;

/// nftables allows 255 bytes.
const MAX_NAME_BYTES: usize = 240;

/// One thing in the table. Several Services may need the same one.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum TableItem {
    /// The clients that recently got an endpoint.
    Clients(Name),
    Chain(Name),
    /// The cluster IP of a Service. Traffic to its other ports is refused.
    ClusterIp(IpAddr),
    /// A pod of this node that may get connections from itself.
    LocalPod(IpAddr),
    Frontend(Protocol, SocketAddr),
}

/// The name of a chain or a set, in the table for IPv4 or IPv6.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Name {
    pub is_ipv4: bool,
    pub name: Arc<str>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Value {
    /// For items that are the same for all Services.
    Present,
    /// How long a client that pauses keeps its endpoint.
    Seconds(u32),
    Rules(Vec<String>),
    Frontend(FrontendRules),
}

/// What the table says about an address and port.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FrontendRules {
    pub target: DnatTarget,
    /// For traffic from outside this node, if it differs. Then the endpoints see the client's address.
    pub target_from_outside: Option<DnatTarget>,
    pub hides_client: bool,
    pub allowed_clients: Vec<IpCidr>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum DnatTarget {
    /// One of these at random.
    OneOf(Arc<[SocketAddr]>),
    /// A chain that chooses.
    Chain(Arc<str>),
    Refuse,
    Drop,
    /// A server on this node.
    ThisNode,
}

/// The items of a Service, and the kind of address that each belongs to.
pub fn items(service: &str, plan: &ServicePlan) -> BTreeMap<(TableItem, FrontendKind), Value> {
    let mut items = BTreeMap::new();
    for port in &plan.ports {
        let targets = Targets::new(service, port, &mut items);
        for frontend in &port.frontends {
            if frontend.kind == FrontendKind::ClusterIp {
                items.insert((TableItem::ClusterIp(frontend.address.ip()), FrontendKind::ClusterIp), Value::Present);
            }
            let item = TableItem::Frontend(port.protocol, frontend.address);
            items.insert((item, frontend.kind), Value::Frontend(targets.frontend(frontend)));
        }
        items.extend(port.local_pods.iter().map(|pod| ((TableItem::LocalPod(*pod), FrontendKind::ClusterIp), Value::Present)));
    }
    items
}

/// Where the traffic of a port goes, for each traffic policy.
struct Targets {
    cluster: DnatTarget,
    local: DnatTarget,
}

impl Targets {
    fn new(service: &str, port: &PortPlan, items: &mut BTreeMap<(TableItem, FrontendKind), Value>) -> Targets {
        let Some(seconds) = port.affinity_seconds else {
            let one_of = |endpoints: &[SocketAddr]| DnatTarget::OneOf(endpoints.into());
            return Targets { cluster: one_of(&port.cluster_endpoints), local: one_of(&port.local_endpoints) };
        };
        let mut affinity =
            Affinity { port_name: format!("{service}/{}/{}", port.name, port.protocol.name()), port, seconds, items };
        Targets {
            cluster: affinity.chain("cluster", &port.cluster_endpoints),
            local: affinity.chain("local", &port.local_endpoints),
        }
    }

    fn frontend(&self, frontend: &Frontend) -> FrontendRules {
        let target = |action| match action {
            PortAction::Endpoint(TrafficPolicy::Cluster) => self.cluster.clone(),
            PortAction::Endpoint(TrafficPolicy::Local) => self.local.clone(),
            PortAction::Refuse => DnatTarget::Refuse,
            PortAction::Drop => DnatTarget::Drop,
            PortAction::ThisNode => DnatTarget::ThisNode,
        };
        FrontendRules {
            target: target(frontend.from_inside),
            target_from_outside: (frontend.from_outside != frontend.from_inside).then(|| target(frontend.from_outside)),
            hides_client: frontend.hides_client,
            allowed_clients: frontend.allowed_clients.clone(),
        }
    }
}

/// Builds the chains of a port whose clients keep their endpoint. Each endpoint has a set of its recent clients, which disappears
/// with the endpoint. Both policies share these sets.
struct Affinity<'a> {
    port_name: String,
    port: &'a PortPlan,
    seconds: u32,
    items: &'a mut BTreeMap<(TableItem, FrontendKind), Value>,
}

impl Affinity<'_> {
    fn chain(&mut self, policy: &str, endpoints: &[SocketAddr]) -> DnatTarget {
        let mut rules = Vec::new();
        let mut choices = String::new();
        for (index, endpoint) in endpoints.iter().enumerate() {
            let (chain, clients) = self.endpoint(endpoint);
            let version = version_keyword(endpoint.is_ipv4());
            rules.push(format!("{version} saddr @{clients} goto {chain}"));
            let separator = if index == 0 { "" } else { ", " };
            let _ = write!(choices, "{separator}{index} : goto {chain}");
        }
        let Some(first) = endpoints.first() else { return DnatTarget::Refuse };
        rules.push(format!("numgen random mod {} vmap {{ {choices} }}", endpoints.len()));
        let name = limited(format!("{policy}/{}", self.port_name));
        self.add(TableItem::Chain(Name { is_ipv4: first.is_ipv4(), name: name.clone() }), Value::Rules(rules));
        DnatTarget::Chain(name)
    }

    /// The chain that leads to an endpoint, and the set of its clients.
    fn endpoint(&mut self, endpoint: &SocketAddr) -> (Arc<str>, Arc<str>) {
        let is_ipv4 = endpoint.is_ipv4();
        let version = version_keyword(is_ipv4);
        // Names cannot contain colons.
        let address = endpoint.ip().to_string().replace(':', ".");
        let name = format!("{}/{address}/{}", self.port_name, endpoint.port());
        let chain = limited(format!("endpoint/{name}"));
        // A set cannot change its timeout, so sets with another one have another name.
        let clients = limited(format!("clients-{}s/{name}", self.seconds));
        let rules = vec![
            format!("update @{clients} {{ {version} saddr }}"),
            format!("meta l4proto {} dnat to {endpoint}", self.port.protocol.name()),
        ];
        self.add(TableItem::Clients(Name { is_ipv4, name: clients.clone() }), Value::Seconds(self.seconds));
        self.add(TableItem::Chain(Name { is_ipv4, name: chain.clone() }), Value::Rules(rules));
        (chain, clients)
    }

    fn add(&mut self, item: TableItem, value: Value) {
        self.items.insert((item, FrontendKind::ClusterIp), value);
    }
}

/// The word for the IP version in nftables.
pub fn version_keyword(is_ipv4: bool) -> &'static str {
    if is_ipv4 { "ip" } else { "ip6" }
}

/// Replaces the end of a name that is too long by a hash of it.
fn limited(name: String) -> Arc<str> {
    if name.len() <= MAX_NAME_BYTES {
        return name.into();
    }
    let hash = Sha256::digest(name.as_bytes());
    let mut short: String = name.chars().take(MAX_NAME_BYTES - 33).collect();
    short.push('/');
    for byte in hash.iter().take(16) {
        let _ = write!(short, "{byte:02x}");
    }
    short.into()
}
