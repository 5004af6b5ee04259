//! Follows the address of a Service to its endpoints, because policies apply there.

use std::net::IpAddr;

use anyhow::{Context, Result, bail, ensure};
use k8s_openapi::api::{
    core::v1::{Node, Service, ServicePort},
    discovery::v1::EndpointSlice,
};
use kube::{Api, Client, api::ListParams};
use trireme_controlloop::{ObjectKey, meta::name};
use trireme_network::{
    Protocol,
    dns::{SERVICE_NAME, SERVICE_NAMESPACE},
    policy::gateways,
};
use trireme_placement::{nodes::internal_addresses, pod_summary::PodSummary, traffic::SERVICE_NAME_LABEL};

use super::parties::End;
use crate::listing::list;

/// One endpoint that a connection can reach.
pub struct Destination {
    pub end: End,
    pub port: u16,
    /// Another node that may pass the connection on, with its own address as the source.
    pub relay: Option<End>,
    /// The NodePort of another node, which is all that the source's node sees of the destination.
    pub node_port: Option<(End, u16)>,
}

impl Destination {
    pub fn new(end: End, port: u16) -> Destination {
        Destination { end, port, relay: None, node_port: None }
    }
}

/// The endpoints that a connection from `from` to a Service's address or node port can reach. Each names the node that would
/// replace the connection's source address on the way, if there is one. `None` if the address and the port belong to no Service.
pub async fn endpoints(
    client: &Client,
    from: &End,
    address: IpAddr,
    protocol: Protocol,
    port: u16,
) -> Result<Option<Vec<Destination>>> {
    let services = list::<Service>(client).await?;
    let nodes = list::<Node>(client).await?;
    let called_node = nodes.iter().find(|node| internal_addresses(node).any(|own| own == address));
    let is_node = called_node.is_some();
    let is_called = |service: &Service, candidate: &ServicePort| {
        let has_protocol = Protocol::parse(candidate.protocol.as_deref().unwrap_or("TCP")) == Some(protocol);
        let is_service_port = has_address(service, address) && candidate.port == i32::from(port);
        let is_node_port = is_node && candidate.node_port == Some(port.into());
        has_protocol && (is_service_port || is_node_port)
    };
    let called = services.iter().find_map(|service| {
        let spec = service.spec.as_ref()?;
        Some((service, spec, spec.ports.iter().flatten().find(|it| is_called(service, it))?))
    });
    let Some((service, spec, called)) = called else {
        if !is_node && let Some(owner) = services.iter().find(|service| has_address(service, address)) {
            bail!("the Service {} has no such port", ObjectKey::of(owner));
        }
        return Ok(None);
    };
    let key = ObjectKey::of(service);
    let slices = Api::<EndpointSlice>::namespaced(client.clone(), &key.namespace);
    let slices = slices.list(&ListParams::default().labels(&format!("{SERVICE_NAME_LABEL}={}", key.name))).await;
    let slices = slices.with_context(|| format!("cannot read the endpoints of the Service {key}"))?;
    let is_cluster_ip = spec.cluster_ips.iter().flatten().any(|it| it.parse() == Ok(address));
    let is_local = spec.external_traffic_policy.as_deref() == Some("Local");
    let other_node = called_node.filter(|node| !runs_on(from, node));
    // The nodes that may choose the endpoint. For any address but a node's, a pod's own node does that.
    let entries: Vec<&Node> = match other_node {
        Some(node) => vec![node],
        None => nodes.iter().filter(|node| from.node.is_none() || runs_on(from, node)).collect(),
    };
    let node_port = || other_node.map(|node| (End::of_node(node), port));
    let pods = list::<PodSummary>(client).await?;
    let gateways = gateways(nodes.iter()).addresses;
    let mut destinations = Vec::new();
    for slice in slices.iter().filter(|slice| (slice.address_type == "IPv4") == address.is_ipv4()) {
        let ports = slice.ports.iter().flatten();
        let mut target = ports.filter(|it| it.name.as_deref().unwrap_or_default() == called.name.as_deref().unwrap_or_default());
        let Some(target) = target.find_map(|it| u16::try_from(it.port?).ok()) else { continue };
        let ready = slice.endpoints.iter().flatten().filter(|it| it.conditions.as_ref().and_then(|it| it.ready) != Some(false));
        for endpoint in ready.filter_map(|endpoint| endpoint.addresses.first()?.parse::<IpAddr>().ok()) {
            if gateways.contains(&endpoint) {
                let end = End::find(client, "@gateway", "").await?;
                return Ok(Some(vec![Destination { node_port: node_port(), ..Destination::new(end, port) }]));
            }
            let end = End::among(client, &pods, endpoint).await?;
            let elsewhere = entries.iter().find(|node| end.node.is_some() && !runs_on(&end, node));
            if is_local && other_node.is_some() && elsewhere.is_some() {
                continue;
            }
            let relay = if is_cluster_ip || is_local { None } else { elsewhere.map(|node| End::of_node(node)) };
            destinations.push(Destination { end, port: target, relay, node_port: node_port() });
        }
    }
    if destinations.is_empty() && key == ObjectKey::new(SERVICE_NAMESPACE, SERVICE_NAME) {
        destinations.push(Destination::new(End::find(client, "@dns", "").await?, port));
    }
    ensure!(!destinations.is_empty(), "the Service {key} has no ready endpoint for this connection");
    Ok(Some(destinations))
}

fn has_address(service: &Service, address: IpAddr) -> bool {
    let own = service.spec.iter().flat_map(|spec| spec.cluster_ips.iter().chain(&spec.external_ips).flatten());
    let balancer = service.status.iter().filter_map(|status| status.load_balancer.as_ref()?.ingress.as_ref()).flatten();
    own.chain(balancer.filter_map(|entry| entry.ip.as_ref())).any(|text| text.parse() == Ok(address))
}

fn runs_on(end: &End, node: &Node) -> bool {
    end.node.as_ref().is_some_and(|own| own.name == name(&node.metadata))
}
