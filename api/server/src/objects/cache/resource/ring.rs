//! The limits of the ring of recent events, and how events from the store's history get into it.

use std::{sync::Arc, time::Duration};

use tokio::time::Instant;
use trireme_storage::model::Revision;

use super::{CacheContents, NodeChanges, ObjectChange, ResourceCache};

/// Roughly how much memory the recent events of one resource may need.
pub const RING_LIMIT_BYTES: usize = 64 * 1024 * 1024;
/// The same after events were loaded from history.
const LOADED_RING_LIMIT_BYTES: usize = 192 * 1024 * 1024;
/// How long events from history are kept for other watches that resume.
const LOADED_EVENTS_LIFETIME: Duration = Duration::from_secs(75);

/// This many events stay however old they are, as in Kubernetes. So the watches of a quiet kind can always resume.
const MIN_KEPT_EVENTS: usize = 100;

/// How many revisions before the oldest event may be loaded. Bookmarks come every minute, so up to 1,700 writes a second this is
/// enough for all clients that use them. A client with an older resourceVersion gets 410 and lists again.
const LOADED_REVISIONS_LIMIT: u64 = 100_000;

impl CacheContents {
    fn has_loaded_events(&self) -> bool {
        self.loaded_at.is_some_and(|at| at.elapsed() < LOADED_EVENTS_LIFETIME)
    }

    /// Drops the oldest events until the ring meets its own limits.
    pub(super) fn shrink_ring(&mut self, capacity: usize) {
        if self.has_loaded_events() {
            self.shrink_ring_to(usize::MAX, LOADED_RING_LIMIT_BYTES);
        } else {
            self.shrink_ring_to(capacity, RING_LIMIT_BYTES);
        }
    }

    /// Drops whole transactions. The newest one stays even if it exceeds a limit, because its watchers may not have read it yet.
    fn shrink_ring_to(&mut self, capacity: usize, limit_bytes: usize) {
        loop {
            let is_too_large = self.ring.len() > capacity || self.ring_bytes > limit_bytes;
            let newest = self.ring.back().map(|event| event.revision);
            let must_go = |oldest: &mut Arc<ObjectChange>| {
                oldest.revision <= self.ring_floor || is_too_large && Some(oldest.revision) < newest
            };
            let Some(dropped) = self.ring.pop_front_if(must_go) else { return };
            self.ring_bytes = self.ring_bytes.saturating_sub(dropped.size_bytes());
            self.ring_floor = dropped.revision;
            self.node_changes.on_dropped_event(&dropped, |node| self.by_node.on(node).next().is_some());
            if self.has_loaded_events() {
                self.unloadable = dropped.revision;
            }
        }
    }
}

impl ResourceCache {
    pub fn ring_bytes(&self) -> u64 {
        self.state.lock().ring_bytes as u64
    }

    /// The size of the replaced objects that pinned snapshots keep in memory.
    pub fn pinned_bytes(&self) -> u64 {
        let state = self.state.lock();
        state.pins.size_bytes(state.replaced_bytes)
    }

    /// Drops the oldest events and pinned snapshots until they fit into this resource's shares of the limits of all resources.
    pub fn shrink_to(&self, ring_bytes: u64, pinned_bytes: u64) {
        let mut state = self.state.lock();
        state.shrink_ring(self.ring_capacity);
        state.shrink_ring_to(usize::MAX, usize::try_from(ring_bytes).unwrap_or(usize::MAX));
        let replaced = state.replaced_bytes;
        state.pins.shrink_to(replaced, pinned_bytes);
    }

    /// Drops the events up to a revision because of their age.
    pub fn expire_events(&self, up_to: Revision) {
        let mut state = self.state.lock();
        if !state.has_loaded_events() {
            let recent_count = state.ring.len() - state.ring.partition_point(|event| event.revision <= up_to);
            state.shrink_ring(recent_count.max(MIN_KEPT_EVENTS).min(self.ring_capacity));
        }
    }

    /// The last revision whose events must be loaded from history, so that watches can resume after `after`. `None` if no events
    /// are missing, or too many. The ring has a higher limit for some time after this call.
    pub fn begin_loading(&self, after: Revision) -> Option<Revision> {
        let mut state = self.state.lock();
        let missing = state.ring_floor.0.saturating_sub(after.0);
        if missing == 0 || missing > LOADED_REVISIONS_LIMIT || after < state.unloadable {
            return None;
        }
        state.loaded_at = Some(Instant::now());
        Some(state.ring_floor)
    }

    /// Records that the events up to `revision` need too much memory, so that no other watch tries to load them.
    pub fn give_up_loading(&self, revision: Revision) {
        let mut state = self.state.lock();
        state.unloadable = state.unloadable.max(revision);
    }

    /// Adds all events after `after` up to `floor` in front of the ring, which started after `floor`.
    pub fn prepend(&self, events: Vec<Arc<ObjectChange>>, after: Revision, floor: Revision) {
        let mut state = self.state.lock();
        // The cache may have been rebuilt in the meantime.
        if state.ring_floor != floor {
            return;
        }
        for event in events.into_iter().rev() {
            state.ring_bytes += event.size_bytes();
            state.ring.push_front(event);
        }
        state.ring_floor = after;
        let mut node_changes = NodeChanges::starting_at(after);
        for event in &state.ring {
            node_changes.on_new_event(event);
        }
        state.node_changes = node_changes;
        state.shrink_ring(self.ring_capacity);
    }
}
