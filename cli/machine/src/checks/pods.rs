//! Checks of the ways that pods use: to other nodes, and to the API's cluster IP.

use std::{
    collections::BTreeMap,
    net::{IpAddr, SocketAddr},
    time::Duration,
};

use anyhow::{Context, Result};
use k8s_openapi::api::core::v1::{Node, Service as ApiService};
use kube::{Api, ResourceExt, api::ListParams};
use tokio::{net::TcpStream, time::timeout};
use trireme_network::reachability::unreachable_for_pods;
use trireme_placement::nodes::{internal_addresses, is_ready, pod_ranges};
use trireme_primitives::plural::counted;

use super::finding::Finding;
use crate::{
    description::Machine,
    readiness::node_client,
    services::Service,
    settings::{self, Chosen},
};

/// Other nodes need a moment to add their routes to a new one.
const PROBE_TIMEOUT: Duration = Duration::from_secs(4);
const API_TIMEOUT: Duration = Duration::from_secs(5);
const API_SERVICE_PORT: u16 = 443;
/// Below the node's data directory, if it has the built-in pod network.
const BUILT_IN_NETWORK: &str = "runtime/network";
const MAX_NAMED_NODES: usize = 5;

pub async fn network(machine: &Machine) -> Finding {
    const CHECK: &str = "pod network";
    let settings = Chosen::of_this_machine().unwrap_or_default();
    if settings.has("cni-conf-dir") || !Service::Node.data_dir().join(BUILT_IN_NETWORK).exists() {
        return Finding::unknown(CHECK, "this node does not use the built-in network");
    }
    match probe_other_nodes(machine).await {
        Err(error) => Finding::unknown(CHECK, format!("{error:#}")),
        Ok(reached) if reached.is_empty() => Finding::unknown(CHECK, "no other node is ready"),
        Ok(reached) if reached.values().all(|is_reached| *is_reached) => Finding::fine(
            CHECK,
            format!("packets of this node's pods reach {}, and get responses", counted(reached.len(), "other node")),
        ),
        Ok(reached) => {
            let lost = reached.iter().filter(|(_, is_reached)| !**is_reached).map(|(name, _)| name.as_str());
            let names = lost.take(MAX_NAMED_NODES).collect::<Vec<_>>().join(", ");
            let port = if settings.is_on("encrypt-pods") { 8473 } else { 8472 };
            let remedy = format!("let UDP {port}, ping, and packets from the pods' addresses through in both directions");
            Finding::failure(CHECK, format!("packets of this node's pods do not reach {names}; {remedy}"))
        }
    }
}

/// Whether each other node that is ready has responded.
async fn probe_other_nodes(machine: &Machine) -> Result<BTreeMap<String, bool>> {
    let listing = timeout(API_TIMEOUT, Api::<Node>::all(node_client()?).list(&ListParams::default())).await;
    let nodes = listing.context("no master responds")?.context("cannot list the nodes")?.items;
    let (own, others): (Vec<&Node>, Vec<&Node>) = nodes.iter().partition(|node| node.name_any() == machine.name);
    let is_ipv4 = machine.address.is_ipv4();
    let range = own.into_iter().flat_map(pod_ranges).find(|range| range.is_ipv4() == is_ipv4);
    let range = range.context("this node has no pod range")?;
    let with_address =
        |node: &Node| Some((node.name_any(), internal_addresses(node).find(|address| address.is_ipv4() == is_ipv4)?));
    let targets: BTreeMap<String, IpAddr> = others.into_iter().filter(|node| is_ready(node)).filter_map(with_address).collect();
    let silent = unreachable_for_pods(range, &targets.values().copied().collect::<Vec<_>>(), PROBE_TIMEOUT).await?;
    Ok(targets.into_iter().map(|(name, address)| (name, !silent.contains(&address))).collect())
}

/// Connects to the `kubernetes` Service, through the same rules as pods.
pub async fn api_service(settings: &Chosen) -> Finding {
    const CHECK: &str = "services";
    let is_disabled = settings::list(&settings.node, "disable").iter().any(|part| part == "services");
    if is_disabled || settings.text("runtime").as_deref() == Some("hollow") {
        return Finding::unknown(CHECK, "this node does not route them");
    }
    let address = match timeout(API_TIMEOUT, cluster_ip()).await.context("no master responds").flatten() {
        Ok(address) => SocketAddr::new(address, API_SERVICE_PORT),
        Err(error) => return Finding::unknown(CHECK, format!("{error:#}")),
    };
    match timeout(PROBE_TIMEOUT, TcpStream::connect(address)).await {
        Ok(Ok(_)) => Finding::fine(CHECK, format!("the API accepts connections at {address}")),
        _ => Finding::failure(CHECK, format!("the API does not respond at {address}, where pods call it; see `trireme logs`")),
    }
}

async fn cluster_ip() -> Result<IpAddr> {
    let service = Api::<ApiService>::namespaced(node_client()?, "default").get("kubernetes").await?;
    service.spec.and_then(|spec| spec.cluster_ip?.parse().ok()).context("the Service `kubernetes` has no cluster IP")
}
