//! The nodes that tell each other whether they are being fenced while no master responds.

use std::{
    collections::{BTreeMap, BTreeSet},
    io,
    sync::Arc,
    time::Duration,
};

use axum::extract::{Path, State};
use futures::{StreamExt, stream::FuturesUnordered};
use http::{Request, StatusCode, header::HOST};
use http_body_util::Empty;
use k8s_openapi::{api::core::v1::Node, apimachinery::pkg::apis::meta::v1::Time};
use sha2::{Digest, Sha256};
use tokio::time::timeout;
use trireme_controlloop::{ObjectKey, meta::name};
use trireme_placement::{
    nodes::{agent_port, internal_addresses, is_ready},
    self_fencing::{SelfFencing, responses_needed, taint_time},
    zones::zone_label,
};
use trireme_transport::{dial::dial, http1};

use crate::{context::AgentContext, fence::SelfFencingConfig};

const MAX_PEERS: usize = 5;
const REQUEST_TIMEOUT: Duration = Duration::from_secs(2);

/// Ready nodes with self-fencing, spread over the other zones. Nodes of the same zone would be cut off together with this one, so
/// they are peers only if no other zone has a candidate.
pub fn choose(own: &Node, all_nodes: &[Arc<Node>]) -> BTreeSet<String> {
    let own_name = name(&own.metadata);
    let mut by_zone: BTreeMap<&str, Vec<&str>> = BTreeMap::new();
    for node in all_nodes {
        if name(&node.metadata) != own_name && is_ready(node) && taint_time(node).is_none() && SelfFencing::of(node).is_some() {
            by_zone.entry(zone_label(node)).or_default().push(name(&node.metadata));
        }
    }
    if by_zone.keys().any(|zone| *zone != zone_label(own)) {
        by_zone.remove(zone_label(own));
    }
    let mut candidates = Vec::new();
    for names in by_zone.values_mut() {
        // Rendezvous hashing: each node prefers other peers, and keeps them while the cluster changes.
        names.sort_by_cached_key(|peer| Sha256::digest(format!("{own_name}/{peer}")));
        candidates.extend(names.iter().copied().enumerate());
    }
    candidates.sort_by_key(|(position_in_zone, _)| *position_in_zone);
    candidates.into_iter().take(MAX_PEERS).map(|(_, peer)| peer.to_owned()).collect()
}

/// The fencing taints of the nodes that have this one as a peer.
pub fn seen_taints(own_name: &str, all_nodes: &[Arc<Node>]) -> BTreeMap<String, Time> {
    let mut seen = BTreeMap::new();
    for node in all_nodes {
        if let Some(tainted_at) = taint_time(node)
            && SelfFencing::of(node).is_some_and(|fencing| fencing.peers.contains(own_name))
        {
            seen.insert(name(&node.metadata).to_owned(), tainted_at.clone());
        }
    }
    seen
}

/// Whether enough of the peers respond that they have not seen the fencing taint on this node.
pub async fn see_no_taint(config: &SelfFencingConfig, peers: &BTreeSet<String>, own_name: &str) -> bool {
    let mut missing = responses_needed(peers.len());
    let mut responses: FuturesUnordered<_> =
        peers.iter().map(|peer| timeout(REQUEST_TIMEOUT, ask(config, peer, own_name))).collect();
    while missing > 0 {
        match responses.next().await {
            Some(Ok(Ok(StatusCode::OK))) => missing -= 1,
            Some(response) => tracing::debug!(?response, "a peer did not renew the self-fencing lease"),
            None => return false,
        }
    }
    true
}

async fn ask(config: &SelfFencingConfig, peer: &str, own_name: &str) -> io::Result<StatusCode> {
    let node = config.nodes.get(&ObjectKey::new("", peer)).ok_or(io::ErrorKind::NotFound)?;
    let address = internal_addresses(&node).next().ok_or(io::ErrorKind::AddrNotAvailable)?;
    let stream = dial((address, agent_port(&node)), peer, &config.peer_tls).await?;
    let request = Request::get(format!("/fencing/{own_name}")).header(HOST, peer).body(Empty::<bytes::Bytes>::new());
    let response = http1::exchange(stream, request.map_err(io::Error::other)?).await.map_err(io::Error::other)?;
    Ok(response.status())
}

/// `GET /fencing/{node}`. The response comes from the same cache as [`seen_taints`], so a node never renews the lease of another
/// one after it has told the leader that it has seen the taint.
pub async fn respond(State(agent): State<Arc<AgentContext>>, Path(node): Path<String>) -> StatusCode {
    match agent.fence.as_ref().and_then(|fence| fence.config.nodes.get(&ObjectKey::new("", node))) {
        Some(node) if taint_time(&node).is_none() => StatusCode::OK,
        Some(_) => StatusCode::CONFLICT,
        None => StatusCode::NOT_FOUND,
    }
}

#[cfg(test)]
mod tests {
    use serde_json::{from_value, json};
    use trireme_placement::self_fencing::ANNOTATION;
    use trireme_primitives::zones::ZONE_LABEL;

    use super::*;

    /// The first letter of a name is its zone. A node named `…-down` is not ready, and one named `…-off` has no self-fencing.
    fn peers_of_first(names: &str) -> Vec<String> {
        let node = |name: &str| {
            let annotations = (!name.ends_with("-off")).then(|| json!({ ANNOTATION: json!(SelfFencing::default()).to_string() }));
            let ready = json!({ "type": "Ready", "status": if name.ends_with("-down") { "Unknown" } else { "True" } });
            let metadata = json!({ "name": name, "labels": { ZONE_LABEL: name[..1] }, "annotations": annotations });
            Arc::new(from_value(json!({ "metadata": metadata, "status": { "conditions": [ready] } })).unwrap())
        };
        let nodes: Vec<Arc<Node>> = names.split(' ').map(node).collect();
        choose(&nodes[0], &nodes).into_iter().collect()
    }

    #[test]
    fn peers_are_ready_nodes_with_self_fencing_in_other_zones() {
        assert_eq!(peers_of_first("a1 a2 b1 b2-down c1 c2-off"), ["b1", "c1"]);
        assert_eq!(peers_of_first("a1 a2 a3 b1-down"), ["a2", "a3"]);
        assert_eq!(peers_of_first("a1 b1-off"), [""; 0]);
        let zones: String = peers_of_first("a1 b1 b2 b3 b4 b5 b6 c1 c2 c3 d1").iter().map(|peer| &peer[..1]).collect();
        assert_eq!(zones, "bbccd");
    }
}
