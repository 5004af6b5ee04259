//! What happens to the traffic for a Service: the addresses at which clients reach it, and the endpoints behind each. Pure
//! functions from Kubernetes' objects. They follow the same rules as kube-proxy.

use std::{
    collections::BTreeSet,
    net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr},
};

use k8s_openapi::api::{
    core::v1::{Service, ServicePort, ServiceSpec},
    discovery::v1::EndpointSlice,
};
use trireme_controlloop::ObjectKey;
use trireme_primitives::ip_cidr::IpCidr;

use super::{
    endpoints::{self, Endpoints, PortKey},
    this_node::ThisNode,
};
use crate::{protocol::Protocol, ranges::without_nested};

/// Another program forwards the traffic of Services and EndpointSlices with this label.
pub const OTHER_PROXY_LABEL: &str = "service.kubernetes.io/service-proxy-name";
/// Counts if the field `loadBalancerSourceRanges` is empty.
const SOURCE_RANGES_ANNOTATION: &str = "service.beta.kubernetes.io/load-balancer-source-ranges";
const DEFAULT_AFFINITY_SECONDS: u32 = 10_800;
/// How many combinations of addresses, ports and allowed clients from outside the cluster a Service may have. Its object has room
/// for billions.
const MAX_EXTERNAL_ENTRIES: usize = 100_000;
/// How many combinations of addresses, ports and endpoints a Service may have. Beyond that, only a part of its endpoints is used.
const MAX_ENDPOINT_ENTRIES: usize = 100_000;
/// How many combinations of ports and endpoints can remember their clients. Each needs a set, and the kernel searches sets one by
/// one.
const MAX_AFFINITY_SETS: usize = 2_000;

/// What this node does for one Service.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ServicePlan {
    pub ports: Vec<PortPlan>,
    pub health_check: Option<HealthCheck>,
}

/// A port at which load balancers ask whether this node has endpoints of the Service.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct HealthCheck {
    pub port: u16,
    pub local_endpoints: usize,
}

/// One port of a Service, for IPv4 or IPv6.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PortPlan {
    /// The name of the Service's port; often empty.
    pub name: String,
    pub protocol: Protocol,
    /// How long a client that pauses keeps its endpoint (`sessionAffinity: ClientIP`).
    pub affinity_seconds: Option<u32>,
    /// The endpoints for traffic with the policy `Cluster`.
    pub cluster_endpoints: Vec<SocketAddr>,
    /// The endpoints for traffic with the policy `Local`, all on this node.
    pub local_endpoints: Vec<SocketAddr>,
    /// The pods of this node among both. They may get connections from themselves.
    pub local_pods: BTreeSet<IpAddr>,
    /// All endpoints that answer, for UDP only: traffic that is under way may continue to them.
    pub serving_endpoints: BTreeSet<SocketAddr>,
    pub frontends: Vec<Frontend>,
}

/// An address and port at which clients reach a Service.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Frontend {
    pub address: SocketAddr,
    pub kind: FrontendKind,
    /// For traffic from pods and processes of this node.
    pub from_inside: PortAction,
    /// For all other traffic.
    pub from_outside: PortAction,
    /// Endpoints see this node's address instead of the client's, so that they answer through this node.
    pub hides_client: bool,
    /// The clients that may connect; empty for all. No range contains another one.
    pub allowed_clients: Vec<IpCidr>,
}

/// Of two Services with the same address and port, the one with the first kind gets the traffic. So nobody can take over the
/// address of another Service with an external IP.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum FrontendKind {
    ClusterIp,
    NodePort,
    LoadBalancer,
    ExternalIp,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PortAction {
    /// An endpoint for this policy, chosen at random.
    Endpoint(TrafficPolicy),
    /// No node has an endpoint: the client gets an error at once.
    Refuse,
    /// Another node has endpoints, but this one has none: the client gets no response.
    Drop,
    /// A server on this node has the address itself.
    ThisNode,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TrafficPolicy {
    Cluster,
    Local,
}

impl TrafficPolicy {
    fn parse(text: Option<&str>) -> TrafficPolicy {
        if text == Some("Local") { TrafficPolicy::Local } else { TrafficPolicy::Cluster }
    }
}

/// Plans what this node does for a Service with these EndpointSlices.
pub fn plan<'a>(service: &Service, slices: impl Iterator<Item = &'a EndpointSlice> + Clone, node: &ThisNode) -> ServicePlan {
    let Some(spec) = service.spec.as_ref().filter(|spec| is_forwarded(service, spec)) else { return ServicePlan::default() };
    if node.answered_here.contains(&ObjectKey::of(service)) {
        return answered_by_this_node(spec);
    }
    let mut plan = ServicePlan::default();
    let mut local_endpoints = 0;
    for cluster_ip in cluster_ips(spec) {
        let external = ExternalAccess::of(service, spec, cluster_ip.is_ipv4(), node);
        let ports = spec.ports.as_deref().unwrap_or_default();
        let limit = endpoint_limit(ports, &external, node);
        let by_port = endpoints::by_port(ports.iter().filter_map(port_key), slices.clone(), cluster_ip.is_ipv4(), limit, node);
        if by_port.values().any(|endpoints| endpoints.len() == limit) {
            tracing::warn!(service = %ObjectKey::of(service), limit, "too many addresses, ports and endpoints; using only some");
        }
        plan.ports.extend(ports.iter().filter_map(|port| {
            let key @ (_, protocol) = port_key(port)?;
            plan_port(spec, port, protocol, cluster_ip, &external, by_port.get(&key)?, node)
        }));
        let local = by_port.values().flatten().filter(|(_, endpoint)| endpoint.is_local_and_ready());
        // A pod that listens on several ports counts once. With two IP versions, it is in the slices of both.
        local_endpoints = local_endpoints.max(local.map(|(address, _)| address.ip()).collect::<BTreeSet<_>>().len());
    }
    plan.health_check = health_check_port(spec).map(|port| HealthCheck { port, local_endpoints });
    limit_affinity(service, &mut plan.ports);
    plan
}

/// How many endpoints each port may have.
fn endpoint_limit(ports: &[ServicePort], external: &ExternalAccess, node: &ThisNode) -> usize {
    let addresses = 1 + external.external_ips.len() + external.load_balancer_ips.len();
    let frontends: usize = ports.iter().map(|port| addresses + port.node_port.map_or(0, |_| node.addresses.len())).sum();
    (MAX_ENDPOINT_ENTRIES / frontends.max(1)).max(1)
}

/// Switches the affinity of a Service off if it would delay the rules of all others.
fn limit_affinity(service: &Service, ports: &mut [PortPlan]) {
    let with_affinity = ports.iter().filter(|port| port.affinity_seconds.is_some());
    let sets: usize = with_affinity.map(|port| port.cluster_endpoints.len().max(port.local_endpoints.len())).sum();
    if sets > MAX_AFFINITY_SETS {
        tracing::warn!(service = %ObjectKey::of(service), sets, "too many ports and endpoints for session affinity; ignoring it");
        for port in ports.iter_mut() {
            port.affinity_seconds = None;
        }
    }
}

/// The plan for a Service whose cluster IP belongs to a server on this node. Nothing is forwarded, but the address is taken:
/// otherwise another Service could get its traffic with an external IP.
fn answered_by_this_node(spec: &ServiceSpec) -> ServicePlan {
    let mut ports = Vec::new();
    for cluster_ip in cluster_ips(spec) {
        ports.extend(spec.ports.iter().flatten().filter_map(|port| {
            let frontend = Frontend {
                address: SocketAddr::new(cluster_ip, port_number(port.port)?),
                kind: FrontendKind::ClusterIp,
                from_inside: PortAction::ThisNode,
                from_outside: PortAction::ThisNode,
                hides_client: false,
                allowed_clients: Vec::new(),
            };
            Some(PortPlan {
                name: port.name.clone().unwrap_or_default(),
                protocol: protocol(port)?,
                affinity_seconds: None,
                cluster_endpoints: Vec::new(),
                local_endpoints: Vec::new(),
                local_pods: BTreeSet::new(),
                serving_endpoints: BTreeSet::new(),
                frontends: vec![frontend],
            })
        }));
    }
    ServicePlan { ports, health_check: None }
}

fn protocol(port: &ServicePort) -> Option<Protocol> {
    Protocol::parse(port.protocol.as_deref().unwrap_or("TCP"))
}

fn port_key(port: &ServicePort) -> Option<PortKey<'_>> {
    Some((port.name.as_deref().unwrap_or_default(), protocol(port)?))
}

fn port_number(port: i32) -> Option<u16> {
    u16::try_from(port).ok().filter(|port| *port != 0)
}

fn is_forwarded(service: &Service, spec: &ServiceSpec) -> bool {
    let has_other_proxy = service.metadata.labels.iter().flatten().any(|(key, _)| key == OTHER_PROXY_LABEL);
    spec.type_.as_deref() != Some("ExternalName") && !has_other_proxy
}

/// One address for each IP version; none for a headless Service.
fn cluster_ips(spec: &ServiceSpec) -> Vec<IpAddr> {
    let texts = match &spec.cluster_ips {
        Some(addresses) if !addresses.is_empty() => addresses.as_slice(),
        _ => spec.cluster_ip.as_slice(),
    };
    let mut addresses: Vec<IpAddr> = Vec::new();
    for address in texts.iter().filter_map(|text| text.parse::<IpAddr>().ok()) {
        if addresses.iter().all(|known| known.is_ipv4() != address.is_ipv4()) {
            addresses.push(address);
        }
    }
    addresses
}

fn health_check_port(spec: &ServiceSpec) -> Option<u16> {
    let is_checked = spec.type_.as_deref() == Some("LoadBalancer") && spec.external_traffic_policy.as_deref() == Some("Local");
    if !is_checked {
        return None;
    }
    port_number(spec.health_check_node_port?)
}

/// How clients outside the cluster reach a Service, for one IP version.
struct ExternalAccess {
    policy: TrafficPolicy,
    external_ips: Vec<IpAddr>,
    load_balancer_ips: Vec<IpAddr>,
    allowed_clients: Vec<IpCidr>,
}

impl ExternalAccess {
    fn of(service: &Service, spec: &ServiceSpec, is_ipv4: bool, node: &ThisNode) -> ExternalAccess {
        let of_version = |text: &String| text.parse::<IpAddr>().ok().filter(|address| address.is_ipv4() == is_ipv4);
        let balancer = service.status.iter().flat_map(|status| status.load_balancer.iter());
        let ingress = balancer.flat_map(|balancer| balancer.ingress.iter().flatten());
        // With the mode `Proxy`, the load balancer wants to see all traffic itself.
        let kept = ingress.filter(|ingress| ingress.ip_mode.as_deref().is_none_or(|mode| mode == "VIP"));
        let external_ips = spec.external_ips.iter().flatten().filter_map(of_version);
        let (taken, external_ips): (Vec<_>, Vec<_>) = external_ips.partition(|address| node.protected.contains(*address));
        if let Some(address) = taken.first() {
            tracing::warn!(service = %ObjectKey::of(service), %address, "an external IP belongs to a pod or a master; ignoring it");
        }
        let mut access = ExternalAccess {
            policy: TrafficPolicy::parse(spec.external_traffic_policy.as_deref()),
            external_ips,
            load_balancer_ips: kept.filter_map(|ingress| ingress.ip.as_ref().and_then(of_version)).collect(),
            allowed_clients: allowed_clients(service, spec, is_ipv4),
        };
        let balanced = access.load_balancer_ips.len().saturating_mul(access.allowed_clients.len().max(1));
        let entries = (access.external_ips.len() + balanced).saturating_mul(spec.ports.iter().flatten().count());
        if entries > MAX_EXTERNAL_ENTRIES {
            tracing::warn!(service = %ObjectKey::of(service), entries, "too many external addresses, ports and ranges; using none");
            (access.external_ips, access.load_balancer_ips) = (Vec::new(), Vec::new());
        }
        access
    }
}

/// The source ranges of one IP version, without those that are inside of others; empty if everybody may connect.
fn allowed_clients(service: &Service, spec: &ServiceSpec, is_ipv4: bool) -> Vec<IpCidr> {
    let mut texts: Vec<&str> = spec.load_balancer_source_ranges.iter().flatten().map(String::as_str).collect();
    if texts.is_empty() {
        let annotation = service.metadata.annotations.as_ref().and_then(|all| all.get(SOURCE_RANGES_ANNOTATION));
        texts.extend(annotation.iter().flat_map(|list| list.split(',')).filter(|range| !range.trim().is_empty()));
    }
    // The API accepts spaces around them.
    let ranges = texts.iter().filter_map(|range| range.trim().parse::<IpCidr>().ok());
    let ranges: BTreeSet<IpCidr> = ranges.filter(|range| range.is_ipv4() == is_ipv4).collect();
    if ranges.is_empty() && !texts.is_empty() {
        // All ranges are of the other version. No client has the unspecified address.
        return vec![IpCidr::single(if is_ipv4 { Ipv4Addr::UNSPECIFIED.into() } else { Ipv6Addr::UNSPECIFIED.into() })];
    }
    if ranges.iter().any(|range| range.prefix_length() == 0) {
        return Vec::new();
    }
    without_nested(&ranges).into_iter().collect()
}

/// Plans one port for one IP version: a frontend for each address at which the port is offered, and the endpoints that these
/// frontends use. A port without usable endpoints refuses connections. With the policy `Local` and endpoints only on other nodes,
/// packets are dropped. `None` if the port number is invalid.
fn plan_port(
    spec: &ServiceSpec,
    port: &ServicePort,
    protocol: Protocol,
    cluster_ip: IpAddr,
    external: &ExternalAccess,
    endpoints: &Endpoints<'_>,
    node: &ThisNode,
) -> Option<PortPlan> {
    let number = port_number(port.port)?;
    let node_port = port.node_port.and_then(port_number);
    let cluster_endpoints = endpoints::for_cluster_policy(endpoints, node);
    let local_endpoints = endpoints::for_local_policy(endpoints);
    let has_endpoints = endpoints::any_usable(endpoints);
    let action = |policy| match policy {
        _ if !has_endpoints => PortAction::Refuse,
        TrafficPolicy::Local if local_endpoints.is_empty() => PortAction::Drop,
        policy => PortAction::Endpoint(policy),
    };

    let internal_policy = TrafficPolicy::parse(spec.internal_traffic_policy.as_deref());
    let mut frontends = vec![Frontend {
        address: SocketAddr::new(cluster_ip, number),
        kind: FrontendKind::ClusterIp,
        from_inside: action(internal_policy),
        from_outside: action(internal_policy),
        hides_client: false,
        allowed_clients: Vec::new(),
    }];
    let mut add = |addresses: &[IpAddr], port: u16, kind: FrontendKind| {
        let of_version = addresses.iter().filter(|address| address.is_ipv4() == cluster_ip.is_ipv4());
        frontends.extend(of_version.map(|address| Frontend {
            address: SocketAddr::new(*address, port),
            kind,
            // Traffic from this node is treated as if it had left the cluster and come back through any node.
            from_inside: action(TrafficPolicy::Cluster),
            from_outside: action(external.policy),
            hides_client: external.policy == TrafficPolicy::Cluster,
            allowed_clients: if kind == FrontendKind::LoadBalancer { external.allowed_clients.clone() } else { Vec::new() },
        }));
    };
    add(&external.external_ips, number, FrontendKind::ExternalIp);
    add(&external.load_balancer_ips, number, FrontendKind::LoadBalancer);
    if let Some(node_port) = node_port {
        add(&node.addresses, node_port, FrontendKind::NodePort);
    }

    let cluster_endpoints = if uses_policy(&frontends, TrafficPolicy::Cluster) { cluster_endpoints } else { Vec::new() };
    let local_endpoints = if uses_policy(&frontends, TrafficPolicy::Local) { local_endpoints } else { Vec::new() };
    let chosen = cluster_endpoints.iter().chain(&local_endpoints);
    let local_pods =
        chosen.filter(|address| endpoints.get(address).is_some_and(|endpoint| endpoint.is_local)).map(SocketAddr::ip).collect();
    let serving = endpoints.iter().filter(|(_, endpoint)| protocol == Protocol::Udp && endpoint.is_serving);
    Some(PortPlan {
        name: port.name.clone().unwrap_or_default(),
        protocol,
        affinity_seconds: affinity_seconds(spec),
        local_pods,
        serving_endpoints: serving.map(|(address, _)| *address).collect(),
        cluster_endpoints,
        local_endpoints,
        frontends,
    })
}

fn affinity_seconds(spec: &ServiceSpec) -> Option<u32> {
    if spec.session_affinity.as_deref() != Some("ClientIP") {
        return None;
    }
    let configured = spec.session_affinity_config.as_ref().and_then(|config| config.client_ip.as_ref()?.timeout_seconds);
    Some(
        configured
            .and_then(|seconds| u32::try_from(seconds).ok())
            .filter(|seconds| *seconds > 0)
            .unwrap_or(DEFAULT_AFFINITY_SECONDS),
    )
}

fn uses_policy(frontends: &[Frontend], policy: TrafficPolicy) -> bool {
    let action = PortAction::Endpoint(policy);
    frontends.iter().any(|frontend| frontend.from_inside == action || frontend.from_outside == action)
}
