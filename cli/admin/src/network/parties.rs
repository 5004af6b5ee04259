//! Finds the two ends of a connection in the cluster.

use std::net::IpAddr;

use anyhow::{Context, Result, ensure};
use k8s_openapi::api::core::v1::{Namespace, Node, Service};
use kube::{Api, Client};
use trireme_controlloop::{
    ObjectKey,
    meta::{annotation, name},
};
use trireme_network::{
    Protocol,
    dns::{SERVICE_NAME, SERVICE_NAMESPACE},
    policy::{Party, dns_server, gateways},
};
use trireme_placement::{
    nodes::{LabelMap, internal_addresses},
    pod_summary::PodSummary,
    traffic::{ENFORCES_POLICIES, PeerGroup},
};

use crate::listing::list;

pub struct End {
    pub name: String,
    /// `None` for anything but a pod on the pod network.
    pub node: Option<PodsNode>,
    addresses: Vec<IpAddr>,
    /// What selectors see.
    group: Option<PeerGroup>,
    namespace_labels: LabelMap,
}

pub struct PodsNode {
    pub name: String,
    pub addresses: Vec<IpAddr>,
    pub enforces_policies: bool,
}

impl End {
    pub async fn find(client: &Client, text: &str, default_namespace: &str) -> Result<End> {
        let mut end = match text {
            "@gateway" => End::of_group(text, gateways(list::<Node>(client).await?.iter())),
            "@dns" => {
                let service = Api::<Service>::namespaced(client.clone(), SERVICE_NAMESPACE).get(SERVICE_NAME).await;
                End::of_group(text, dns_server(&service.context("cannot read the Service kube-dns")?))
            }
            _ => match text.trim_matches(['[', ']']).parse() {
                Ok(address) => End::of_address(client, address).await?,
                Err(_) => {
                    let (namespace, name) = text.split_once('/').unwrap_or((default_namespace, text));
                    let pod = Api::<PodSummary>::namespaced(client.clone(), namespace).get_opt(name).await?;
                    End::of_pod(client, &pod.with_context(|| format!("the namespace {namespace} has no pod `{name}`"))?).await?
                }
            },
        };
        ensure!(!end.addresses.is_empty(), "{} has no address; it is not running", end.name);
        if let Some(group) = &end.group {
            let namespace = Api::<Namespace>::all(client.clone()).get(&group.namespace).await?;
            end.namespace_labels = namespace.metadata.labels.unwrap_or_default();
        }
        Ok(end)
    }

    fn outside(name: String, addresses: Vec<IpAddr>) -> End {
        End { name, node: None, addresses, group: None, namespace_labels: LabelMap::new() }
    }

    fn of_group(name: &str, group: PeerGroup) -> End {
        let end = End::outside(name.to_owned(), group.addresses.clone());
        End { group: Some(group), ..end }
    }

    async fn of_address(client: &Client, address: IpAddr) -> Result<End> {
        let pods = list::<PodSummary>(client).await?;
        if let Some(pod) = pods.iter().find(|pod| PeerGroup::of(pod).addresses.contains(&address)) {
            return Ok(End { addresses: vec![address], ..End::of_pod(client, pod).await? });
        }
        Ok(End::outside(address.to_string(), vec![address]))
    }

    async fn of_pod(client: &Client, pod: &PodSummary) -> Result<End> {
        let key = ObjectKey::of(pod).to_string();
        let spec = pod.spec.as_ref().filter(|spec| spec.node_name.is_some());
        let spec = spec.with_context(|| format!("{key} has no address; it is not scheduled"))?;
        let node = Api::<Node>::all(client.clone()).get(spec.node_name.as_deref().unwrap_or_default()).await;
        let node = node.with_context(|| format!("cannot read the node of {key}"))?;
        let addresses = internal_addresses(&node).collect();
        if spec.is_on_host_network {
            return Ok(End::outside(key, addresses));
        }
        let enforces_policies = annotation(&node.metadata, ENFORCES_POLICIES).is_some();
        let node = PodsNode { name: name(&node.metadata).to_owned(), addresses, enforces_policies };
        Ok(End { node: Some(node), ..End::of_group(&key, PeerGroup::of(pod)) })
    }

    pub fn addresses_are_among(&self, addresses: &[IpAddr]) -> bool {
        self.addresses.iter().all(|address| addresses.contains(address))
    }

    pub fn port(&self, text: &str, protocol: Option<Protocol>) -> Result<(Protocol, u16)> {
        if text.bytes().all(|byte| byte.is_ascii_digit()) {
            let number = text.parse().ok().filter(|number| *number > 0);
            return Ok((protocol.unwrap_or(Protocol::Tcp), number.context("a port is a number from 1 to 65535, or a name")?));
        }
        let named = self.group.iter().flat_map(|group| &group.ports).filter(|port| port.name == text);
        let mut ports = named.filter_map(|port| Some((Protocol::parse(&port.protocol)?, port.port)));
        let port = ports.find(|(own, _)| protocol.is_none_or(|wanted| wanted == *own));
        port.with_context(|| format!("{} has no port with the name `{text}`; give its number", self.name))
    }

    /// Both ends, with addresses of one IP version.
    pub fn parties(&self, to: &End) -> Result<(Party, Party)> {
        let mut pairs = to.addresses.iter().flat_map(|to| self.addresses.iter().map(move |from| (*from, *to)));
        let pair = pairs.find(|(from, to)| from.is_ipv4() == to.is_ipv4());
        let (source, destination) =
            pair.with_context(|| format!("{} and {} have no IP version in common", self.name, to.name))?;
        Ok((self.party(source), to.party(destination)))
    }

    fn party(&self, address: IpAddr) -> Party {
        Party { address, pod: self.group.clone(), namespace_labels: self.namespace_labels.clone() }
    }
}
