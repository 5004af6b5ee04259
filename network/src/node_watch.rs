//! Follows the cluster's Nodes: their pod ranges and addresses become the routes to the pods of other nodes.

use std::{
    collections::{BTreeMap, BTreeSet},
    net::IpAddr,
    sync::Arc,
    time::Duration,
};

use k8s_openapi::api::core::v1::Node;
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;
use trireme_controlloop::{Change, Informer, ObjectKey};
use trireme_placement::nodes::{internal_addresses, pod_ranges};
use trireme_primitives::ip_cidr::IpCidr;

use super::{node_network::NodeNetwork, peer::Peer, public_key::PublicKey};

/// The annotation of a Node with its key, if it encrypts the traffic of pods.
pub const ENCRYPTION_KEY: &str = "trireme.io/wireguard-key";

const RETRY_DELAY: Duration = Duration::from_secs(2);
/// How often the network is compared with what it should be, in case another program has changed it.
const REPAIR_INTERVAL: Duration = Duration::from_secs(30);

/// Keeps the routes to the pods of other nodes until `shutdown`. While no master responds, the routes stay as they are.
///
/// A change of the peers is applied at once, except after a failure, when the next attempt waits for [`RETRY_DELAY`]. Without
/// changes, the network is repaired every [`REPAIR_INTERVAL`].
pub async fn follow_nodes(nodes: Arc<Informer<Node>>, own_name: String, network: Arc<NodeNetwork>, shutdown: CancellationToken) {
    let (peers, mut changes) = watch::channel(BTreeMap::new());
    nodes.on_change(move |change| {
        let name = ObjectKey::of(&**change.object()).name;
        let peer = if matches!(change, Change::Deleted(_)) || name == own_name { None } else { peer(change.object()) };
        // Most changes of a Node are only heartbeats.
        peers.send_if_modified(|peers| {
            let before = match peer.clone() {
                Some(peer) => peers.insert(name, peer),
                None => peers.remove(&name),
            };
            before != peer
        });
    });
    tokio::select! {
        () = shutdown.cancelled() => return,
        () = nodes.synced() => {}
    }
    let mut delay = Duration::ZERO;
    loop {
        let is_changed = tokio::select! {
            Ok(()) = changes.changed(), if delay != RETRY_DELAY => true,
            () = tokio::time::sleep(delay) => delay != REPAIR_INTERVAL,
            () = shutdown.cancelled() => return,
        };
        let result = if is_changed {
            let peers: BTreeSet<Peer> = changes.borrow_and_update().values().cloned().collect();
            network.set_peers(peers).await
        } else {
            network.repair().await
        };
        delay = match result {
            Ok(()) => REPAIR_INTERVAL,
            Err(error) => {
                tracing::warn!(%error, "failed to set the routes to other nodes; retrying");
                RETRY_DELAY
            }
        };
    }
}

/// Returns `None` as long as the node has no pod range or no address. Nodes on the loopback address share this node's network.
fn peer(node: &Node) -> Option<Peer> {
    let mut pod_cidrs: Vec<IpCidr> = pod_ranges(node).collect();
    pod_cidrs.sort();
    pod_cidrs.dedup();
    let mut addresses: Vec<IpAddr> = internal_addresses(node).filter(|address| !address.is_loopback()).collect();
    addresses.sort_by_key(IpAddr::is_ipv6);
    addresses.dedup_by_key(|address| address.is_ipv6());
    let annotation = node.metadata.annotations.as_ref().and_then(|annotations| annotations.get(ENCRYPTION_KEY));
    let encryption_key = annotation.and_then(|key| PublicKey::parse(key));
    if pod_cidrs.is_empty() || addresses.is_empty() {
        return None;
    }
    Some(Peer { pod_cidrs, addresses, encryption_key })
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn a_peer_has_ranges_and_a_routable_address() {
        let cases = [
            (json!(["10.244.1.0/24"]), json!(["100.64.0.3"]), Some((vec!["10.244.1.0/24"], vec!["100.64.0.3"]))),
            (
                json!(["fd00:1::/64", "10.244.1.0/24"]),
                json!(["fd00::3", "100.64.0.3", "100.64.0.4"]),
                Some((vec!["10.244.1.0/24", "fd00:1::/64"], vec!["100.64.0.3", "fd00::3"])),
            ),
            (json!(null), json!(["100.64.0.3"]), None),
            (json!(["10.244.1.0/24"]), json!([]), None),
            (json!(["10.244.1.0/24"]), json!(["127.0.0.1"]), None),
            (json!(["nonsense"]), json!(["100.64.0.3"]), None),
        ];
        for (ranges, addresses, expected) in cases {
            let addresses = addresses.as_array().unwrap().iter();
            let addresses: Vec<_> = addresses.map(|address| json!({ "type": "InternalIP", "address": address })).collect();
            let node = json!({ "spec": { "podCIDRs": ranges, "podCIDR": ranges[0] }, "status": { "addresses": addresses } });
            let expected = expected.map(|(ranges, addresses)| Peer {
                pod_cidrs: ranges.iter().map(|range| range.parse().unwrap()).collect(),
                addresses: addresses.iter().map(|address| address.parse().unwrap()).collect(),
                encryption_key: None,
            });
            assert_eq!(peer(&serde_json::from_value(node.clone()).unwrap()), expected, "{node}");
        }
    }
}
