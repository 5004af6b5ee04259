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
    policy::{Party, as_ingress_nginx, dns_server, gateways, replaces_ingress_nginx},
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
    /// Another namespace and other labels by which policies select it too.
    pub alias: Option<Box<End>>,
}

pub struct PodsNode {
    pub name: String,
    pub addresses: Vec<IpAddr>,
    pub enforces_policies: bool,
}

impl End {
    pub async fn find(client: &Client, text: &str, default_namespace: &str) -> Result<End> {
        let end = match text {
            "@gateway" => End::of_gateway(client).await?,
            "@dns" => {
                let service = Api::<Service>::namespaced(client.clone(), SERVICE_NAMESPACE).get(SERVICE_NAME).await;
                End::of_group(client, text, dns_server(&service.context("cannot read the Service kube-dns")?)).await?
            }
            _ => match text.trim_matches(['[', ']']).parse() {
                Ok(address) => End::among(client, &list::<PodSummary>(client).await?, address).await?,
                Err(_) => {
                    let (namespace, name) = text.split_once('/').unwrap_or((default_namespace, text));
                    let pod = Api::<PodSummary>::namespaced(client.clone(), namespace).get_opt(name).await?;
                    End::of_pod(client, &pod.with_context(|| format!("the namespace {namespace} has no pod `{name}`"))?).await?
                }
            },
        };
        ensure!(!end.addresses.is_empty(), "{} has no address; it is not running", end.name);
        Ok(end)
    }

    fn outside(name: String, addresses: Vec<IpAddr>) -> End {
        End { name, node: None, addresses, group: None, namespace_labels: LabelMap::new(), alias: None }
    }

    pub fn of_node(node: &Node) -> End {
        End::outside(format!("the node {}", name(&node.metadata)), internal_addresses(node).collect())
    }

    async fn of_group(client: &Client, name: &str, group: PeerGroup) -> Result<End> {
        let namespace = Api::<Namespace>::all(client.clone()).get_opt(&group.namespace).await?;
        let namespace_labels = namespace.and_then(|namespace| namespace.metadata.labels).unwrap_or_default();
        let end = End::outside(name.to_owned(), group.addresses.clone());
        Ok(End { group: Some(group), namespace_labels, ..end })
    }

    async fn of_gateway(client: &Client) -> Result<End> {
        let group = gateways(list::<Node>(client).await?.iter());
        let (other, labels_without_namespace) = as_ingress_nginx(&group);
        let mut end = End::of_group(client, "@gateway", group).await?;
        if list::<Service>(client).await?.iter().any(replaces_ingress_nginx) {
            let mut alias = End::of_group(client, "@gateway", other).await?;
            if alias.namespace_labels.is_empty() {
                alias.namespace_labels = labels_without_namespace;
            }
            end.alias = Some(alias.into());
        }
        Ok(end)
    }

    /// The pod with this address, or else something outside.
    pub async fn among(client: &Client, pods: &[PodSummary], address: IpAddr) -> Result<End> {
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
        Ok(End { node: Some(node), ..End::of_group(client, &key, PeerGroup::of(pod)).await? })
    }

    /// Its address, if it is neither a pod nor a part of Trireme.
    pub fn plain_address(&self) -> Option<IpAddr> {
        if self.group.is_some() {
            return None;
        }
        self.addresses.first().copied()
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
