//! The nodes whose certificates are revoked. Kubernetes cannot revoke a certificate, so a removed node registers again there.

use std::collections::BTreeMap;

use jiff::Timestamp;
use tokio::sync::watch;

/// For each node's name, the time up to which its certificates are revoked.
#[derive(Default)]
pub struct RevokedNodes(watch::Sender<BTreeMap<String, Timestamp>>);

impl RevokedNodes {
    pub fn set(&self, nodes: BTreeMap<String, Timestamp>) {
        // A change wakes the connections of all nodes.
        if *self.0.borrow() != nodes {
            self.0.send_replace(nodes);
        }
    }

    pub fn contains(&self, node: &str, issued_at: Timestamp) -> bool {
        covers(&self.0.borrow(), node, issued_at)
    }

    /// Returns when [`RevokedNodes::contains`] no longer gives `is_revoked` for this certificate.
    pub async fn wait_for_change(&self, node: &str, issued_at: Timestamp, is_revoked: bool) {
        let mut changes = self.0.subscribe();
        let _sender_lives_in_self = changes.wait_for(|nodes| covers(nodes, node, issued_at) != is_revoked).await.is_ok();
    }
}

fn covers(nodes: &BTreeMap<String, Timestamp>, node: &str, issued_at: Timestamp) -> bool {
    nodes.get(node).is_some_and(|revoked_at| issued_at <= *revoked_at)
}
