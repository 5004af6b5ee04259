//! When the pods of each node last changed. After the loss of a master, thousands of nodes resume their watches at once, from
//! bookmarks that are up to a minute old. Nearly all of them have missed nothing, and this tells so without a search through the events.

use std::collections::HashMap;

use trireme_storage::model::Revision;

use super::CacheEvent;

#[derive(Default)]
pub struct NodeChanges {
    by_node: HashMap<Box<str>, Changes>,
    /// No node without an entry has changed after this revision.
    floor: Revision,
}

#[derive(Clone, Copy)]
pub struct Changes {
    /// The ring has all events of the node after this revision.
    pub floor: Revision,
    /// The node has no event after this revision.
    pub newest: Revision,
}

fn nodes_of(event: &CacheEvent) -> impl Iterator<Item = &str> {
    [&event.previous, &event.current].into_iter().filter_map(|object| object.as_ref()?.node())
}

impl NodeChanges {
    /// For a cache that was filled at this revision.
    pub fn starting_at(floor: Revision) -> Self {
        Self { by_node: HashMap::new(), floor }
    }

    pub fn of(&self, node: &str) -> Changes {
        self.by_node.get(node).copied().unwrap_or(Changes { floor: self.floor, newest: self.floor })
    }

    pub fn on_new_event(&mut self, event: &CacheEvent) {
        for node in nodes_of(event) {
            match self.by_node.get_mut(node) {
                Some(changes) => changes.newest = event.revision,
                None => drop(self.by_node.insert(node.into(), Changes { floor: self.floor, newest: event.revision })),
            }
        }
    }

    /// Forgets a node that has neither pods nor events left, because a pod can name any node.
    pub fn on_dropped_event(&mut self, event: &CacheEvent, has_pods: impl Fn(&str) -> bool) {
        for node in nodes_of(event) {
            let Some(changes) = self.by_node.get_mut(node) else { continue };
            changes.floor = changes.floor.max(event.revision);
            if changes.newest <= changes.floor && !has_pods(node) {
                self.floor = self.floor.max(changes.newest);
                self.by_node.remove(node);
            }
        }
    }
}
