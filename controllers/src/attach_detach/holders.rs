//! Which nodes may have which volume.
//!
//! Invariant: a node holds a volume from before the first write that attaches it, until a live read shows that it is detached. So
//! a cache that is behind can only delay a volume, and never give it to a second node. A new leader starts with the attachments
//! and the statuses of nodes in its caches, which have all writes of earlier leaders.

use std::collections::{BTreeSet, HashMap};

use trireme_placement::volumes::attachment::Attachable;

/// Volumes go by their unique names.
#[derive(Default)]
pub struct Holders {
    by_volume: HashMap<String, Claimants>,
    by_node: HashMap<String, BTreeSet<String>>,
}

#[derive(Default)]
struct Claimants {
    holding: BTreeSet<String>,
    waiting: BTreeSet<String>,
}

impl Holders {
    pub fn volumes_of(&self, node: &str) -> BTreeSet<String> {
        self.by_node.get(node).cloned().unwrap_or_default()
    }

    pub fn holds(&self, node: &str, volume: &str) -> bool {
        self.by_node.get(node).is_some_and(|volumes| volumes.contains(volume))
    }

    /// Another node that keeps this one from getting the volume. If there is one, [`Self::release`] will name this node.
    pub fn wait_for_rival(&mut self, node: &str, volume: &Attachable) -> Option<String> {
        if volume.allows_many_nodes {
            return None;
        }
        let claimants = self.by_volume.get_mut(&volume.unique_name)?;
        let rival = claimants.holding.iter().find(|holder| *holder != node)?.clone();
        claimants.waiting.insert(node.to_owned());
        Some(rival)
    }

    /// Returns whether the node may attach the volume.
    pub fn acquire(&mut self, node: &str, volume: &Attachable) -> bool {
        let is_free = self.wait_for_rival(node, volume).is_none();
        if is_free {
            self.record(node, &volume.unique_name);
        }
        is_free
    }

    /// For a volume that the node has already, whatever others have.
    pub fn record(&mut self, node: &str, volume: &str) {
        self.by_volume.entry(volume.to_owned()).or_default().holding.insert(node.to_owned());
        self.by_node.entry(node.to_owned()).or_default().insert(volume.to_owned());
    }

    /// Returns the nodes that have waited for the volume.
    pub fn release(&mut self, node: &str, volume: &str) -> BTreeSet<String> {
        if let Some(volumes) = self.by_node.get_mut(node) {
            volumes.remove(volume);
            if volumes.is_empty() {
                self.by_node.remove(node);
            }
        }
        let Some(claimants) = self.by_volume.get_mut(volume) else { return BTreeSet::new() };
        claimants.holding.remove(node);
        let waiting = std::mem::take(&mut claimants.waiting);
        if claimants.holding.is_empty() {
            self.by_volume.remove(volume);
        }
        waiting
    }
}
