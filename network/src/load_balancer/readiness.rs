//! Which Nodes are ready. If every node followed that, a lost zone would cost the masters an event for each pair of nodes. So only
//! those do that may have to answer for an address.

use std::sync::Arc;

use k8s_openapi::api::core::v1::Node;
use kube::Client;
use tokio::sync::Notify;
use tokio_util::sync::{CancellationToken, DropGuard};
use trireme_controlloop::{Informer, Informers, client::with_outlines_and_readiness};

use super::{candidates::is_node_relevant, claim::Rank};

/// Up to this size, the whole line follows readiness.
const SMALL_CLUSTER_NODES: usize = 500;
/// In a larger cluster, nobody answers for an address while all of these first nodes of its line are lost.
const FOLLOWING_RANKS: Rank = 32;

/// `ranks` are the node's places without regard to readiness.
pub fn is_needed(mut ranks: impl Iterator<Item = Rank>, nodes: usize) -> bool {
    ranks.any(|rank| nodes <= SMALL_CLUSTER_NODES || rank < FOLLOWING_RANKS)
}

/// The Nodes with their condition `Ready`, until it is dropped.
pub struct Readiness {
    nodes: Arc<Informer<Node>>,
    _following: DropGuard,
}

impl Readiness {
    pub fn follow(informers: &Informers, client: Client, changed: Arc<Notify>) -> Self {
        let stop = CancellationToken::new();
        let nodes: Arc<Informer<Node>> = informers.with_client(with_outlines_and_readiness(client)).until(stop.clone()).get();
        nodes.on_change(move |change| {
            if is_node_relevant(change) {
                changed.notify_one();
            }
        });
        Self { nodes, _following: stop.drop_guard() }
    }

    pub async fn nodes(&self) -> Vec<Arc<Node>> {
        self.nodes.synced().await;
        self.nodes.list()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn in_a_large_cluster_only_the_front_of_a_line_follows_readiness() {
        for (ranks, nodes, expected) in
            [(&[][..], 3, false), (&[499], 500, true), (&[32, 499], 501, false), (&[4000, 31], 5000, true)]
        {
            assert_eq!(is_needed(ranks.iter().copied(), nodes), expected, "{ranks:?} of {nodes}");
        }
    }
}
