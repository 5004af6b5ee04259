//! At which revisions the pods of each node have changed. After the loss of a master, thousands of nodes resume their watches at
//! once. This tells what each has missed without a search through the events of all others.

use std::{
    collections::{HashMap, VecDeque},
    ops::RangeInclusive,
};

use trireme_storage::model::Revision;

use super::ObjectChange;

#[derive(Default)]
pub struct NodeChanges {
    by_node: HashMap<Box<str>, Changes>,
    /// No node without an entry has changed after this revision.
    floor: Revision,
}

struct Changes {
    /// The ring has all events of the node after this revision.
    floor: Revision,
    /// Their revisions, each once and in order.
    revisions: VecDeque<Revision>,
}

fn nodes_of(event: &ObjectChange) -> impl Iterator<Item = &str> {
    [&event.previous, &event.current].into_iter().filter_map(|object| object.as_ref()?.node())
}

impl NodeChanges {
    /// For a cache that was filled at this revision.
    pub fn starting_at(floor: Revision) -> Self {
        Self { by_node: HashMap::new(), floor }
    }

    /// Whether the ring has all events of the node after a revision.
    pub fn is_complete(&self, node: &str, after: Revision) -> bool {
        after >= self.by_node.get(node).map_or(self.floor, |changes| changes.floor)
    }

    /// The first and the last revision of the node's events after a revision.
    pub fn after(&self, node: &str, after: Revision) -> Option<RangeInclusive<Revision>> {
        let revisions = &self.by_node.get(node)?.revisions;
        Some(*revisions.iter().find(|revision| **revision > after)?..=*revisions.back()?)
    }

    pub fn on_new_event(&mut self, event: &ObjectChange) {
        for node in nodes_of(event) {
            match self.by_node.get_mut(node) {
                Some(changes) if changes.revisions.back() == Some(&event.revision) => {}
                Some(changes) => changes.revisions.push_back(event.revision),
                None => drop(self.by_node.insert(node.into(), Changes { floor: self.floor, revisions: [event.revision].into() })),
            }
        }
    }

    /// Forgets a node that has neither pods nor events left, because a pod can name any node.
    pub fn on_dropped_event(&mut self, event: &ObjectChange, has_pods: impl Fn(&str) -> bool) {
        for node in nodes_of(event) {
            let Some(changes) = self.by_node.get_mut(node) else { continue };
            changes.floor = changes.floor.max(event.revision);
            changes.revisions.pop_front_if(|oldest| *oldest <= event.revision);
            if changes.revisions.is_empty() && !has_pods(node) {
                self.floor = self.floor.max(changes.floor);
                self.by_node.remove(node);
            }
        }
    }
}
