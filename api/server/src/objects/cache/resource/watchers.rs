//! Starts and ends the watches of one resource, and tells them of new events.

use std::{
    ops::RangeInclusive,
    sync::{Arc, atomic::Ordering},
};

use parking_lot::Mutex;
use tokio::sync::Notify;
use trireme_storage::model::Revision;

use super::{Bucket, CacheContents, Filter, ObjectChange, ResourceCache, Snapshot, SubscribeError};
use crate::objects::cache::{
    Delivery, Subscription,
    watcher::{Position, TooSlow, Watcher, WatcherEnd},
};

impl CacheContents {
    /// The revisions whose events a resuming watch must replay from the ring. The range is as narrow as is cheap to know, because
    /// a whole zone of nodes may resume at once, and their watches must not each search the ring.
    fn revisions_to_replay(&self, bucket: &Bucket, after: Revision) -> Result<Option<RangeInclusive<Revision>>, SubscribeError> {
        let last = match bucket {
            Bucket::Node(node) if self.node_changes.is_complete(node, after) => return Ok(self.node_changes.after(node, after)),
            _ if after < self.ring_floor => return Err(SubscribeError::TooOld { requested: after, oldest: self.ring_floor }),
            Bucket::Object(path) => self.objects.get(path.as_str()).map_or(self.revision, |object| object.revision),
            _ => self.revision,
        };
        Ok((after < last).then(|| after.next()..=last))
    }

    /// Wakes the watchers that select any event of a new revision. Returns how many were disconnected as too slow.
    pub(super) fn notify_watchers(&mut self, events: &[Arc<ObjectChange>], revision: Revision) -> u64 {
        let mut disconnected = 0;
        self.watchers.for_each_candidate(events, |watcher| {
            let is_selected = events.iter().any(|event| event.event_type_for(&watcher.filter).is_some());
            let is_too_slow = is_selected && watcher.add_unread(revision, self.ring_floor).is_err();
            disconnected += u64::from(is_too_slow);
            !is_too_slow
        });
        disconnected
    }
}

impl ResourceCache {
    pub fn watcher_count(&self) -> usize {
        self.state.lock().watchers.len()
    }

    /// How many slow watchers were disconnected since the start.
    pub fn terminated_count(&self) -> u64 {
        self.terminated.load(Ordering::Relaxed)
    }

    /// Starts a watch with the first event after `after`.
    ///
    /// # Errors
    /// When the ring no longer has all events since then.
    pub fn subscribe(self: &Arc<Self>, filter: Filter, after: Revision) -> Result<Subscription, SubscribeError> {
        let mut state = self.state.lock();
        let unread = state.revisions_to_replay(&self.bucket(&filter), after)?;
        Ok(self.register(&mut state, filter, unread))
    }

    /// The current objects (at least those that the filter selects), and a watch of all later changes.
    pub fn snapshot_and_subscribe(self: &Arc<Self>, filter: Filter, applied: Revision) -> (Snapshot, Subscription) {
        let mut state = self.state.lock();
        let snapshot = state.snapshot_of(&self.bucket(&filter), applied);
        (snapshot, self.register(&mut state, filter, None))
    }

    fn register(
        self: &Arc<Self>,
        state: &mut CacheContents,
        filter: Filter,
        unread: Option<RangeInclusive<Revision>>,
    ) -> Subscription {
        let watcher = Arc::new(Watcher {
            id: self.next_id.fetch_add(1, Ordering::Relaxed),
            bucket: self.bucket(&filter),
            filter,
            position: Mutex::new(Position { unread, end: state.retired_at.map(|_| WatcherEnd::Disconnected) }),
            changed: Notify::new(),
        });
        if state.retired_at.is_none() {
            state.watchers.insert(watcher.clone());
        }
        Subscription { cache: Arc::downgrade(self), watcher }
    }

    /// `None` if the watcher selects nothing in its unread revisions, or is too slow.
    pub(in crate::objects::cache) fn read_next(&self, watcher: &Watcher) -> Option<Delivery> {
        let state = self.state.lock();
        let read = watcher.read_next(&state.ring, state.ring_floor);
        drop(state);
        read.unwrap_or_else(|TooSlow| {
            self.report_slow_watchers(self.unsubscribe(watcher).into());
            None
        })
    }

    /// Returns whether the watcher was still registered.
    pub(in crate::objects::cache) fn unsubscribe(&self, watcher: &Watcher) -> bool {
        self.state.lock().watchers.remove(watcher)
    }

    /// Call it without the lock, because writing a log line can be slow.
    pub(super) fn report_slow_watchers(&self, count: u64) {
        if count > 0 {
            self.terminated.fetch_add(count, Ordering::Relaxed);
            tracing::warn!(resource = self.segment(), count, "disconnected slow watchers");
        }
    }
}
