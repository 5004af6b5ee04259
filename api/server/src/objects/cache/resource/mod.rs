//! The cache of one resource.

mod refresh;
mod ring;
#[cfg(test)]
mod tests;

use std::{
    collections::{HashSet, VecDeque},
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
};

use parking_lot::Mutex;
use tokio::{
    sync::{
        Notify,
        mpsc::{self, error::TrySendError},
    },
    time::Instant,
};
use trireme_kinds::registry::{Resource, Scope};
use trireme_storage::model::Revision;

use super::{
    CacheEvent, CachedObject, Delivery, Filter, ObjectMap, Snapshot, Subscription,
    bucket::Bucket,
    by_node::PathsByNode,
    index::{Watcher, WatcherIndex},
    node_changes::NodeChanges,
    object::ObjectReader,
    pinned_snapshots::PinnedSnapshots,
    replay,
    subscription::{EndReason, QueuedDelivery},
};

/// How many events may wait for a slow watcher before it is disconnected. The watcher does not own them, so their size does not matter.
/// Events expire in batches of 1,000.
const WATCHER_BUFFER_EVENTS: usize = 4096;

/// The memory that an object needs in addition to its JSON: path, labels, fields, and the copied nodes of the map.
const OBJECT_OVERHEAD_BYTES: u64 = 4096;

/// The path of an object, and the object after a change; `None` when it was deleted.
pub(super) type PathChange = (String, Option<Arc<CachedObject>>);

/// The objects of one resource, the recent events, and the watchers.
pub struct ResourceCache {
    reader: ObjectReader,
    ring_capacity: usize,
    next_id: AtomicU64,
    /// How many slow watchers were disconnected since the start.
    terminated: AtomicU64,
    state: Mutex<State>,
    /// Locked while an older snapshot is read from the store.
    pub(super) loading_snapshot: tokio::sync::Mutex<()>,
    /// Notified when the cache is no longer stale, or is retired.
    refresh_ended: Notify,
}

struct State {
    objects: ObjectMap,
    /// The revision of the newest change in `objects`.
    revision: Revision,
    /// The recent events, oldest first: all with a revision above `ring_floor`.
    ring: VecDeque<Arc<CacheEvent>>,
    ring_floor: Revision,
    /// The size of all events in `ring`.
    ring_bytes: usize,
    /// Whether the ring has dropped an event since the cache was filled.
    has_overflowed: bool,
    /// When events were last loaded from history.
    loaded_at: Option<Instant>,
    /// Events up to this revision need too much memory to be loaded.
    unloadable: Revision,
    /// Snapshots that continue tokens refer to.
    pins: PinnedSnapshots,
    /// The size of all objects that were replaced or deleted since the start.
    replaced_bytes: u64,
    watchers: WatcherIndex,
    by_node: PathsByNode,
    node_changes: NodeChanges,
    /// The last revision of a cache that the feeder no longer feeds.
    retired_at: Option<Revision>,
    /// The paths that have changed since the cache became stale; `None` if it is not stale (see [`refresh`]).
    changed_while_stale: Option<HashSet<Arc<str>>>,
}

impl State {
    fn replace(&mut self, objects: ObjectMap, revision: Revision) {
        self.by_node = PathsByNode::of(&objects);
        self.objects = objects;
        self.changed_while_stale = None;
        self.start_history_at(revision);
    }

    fn start_history_at(&mut self, revision: Revision) {
        self.node_changes = NodeChanges::starting_at(revision);
        self.revision = revision;
        self.ring.clear();
        self.ring_bytes = 0;
        self.has_overflowed = false;
        self.ring_floor = revision;
        self.pins.clear();
        for watcher in self.watchers.drain() {
            // A watcher whose buffer is full finds out when its channel closes.
            let _ = watcher.sender.try_send(QueuedDelivery::Expired);
        }
    }

    /// A whole zone of nodes may resume at once. Their watches must not each search the ring.
    fn missed(&mut self, bucket: &Bucket, filter: &Filter, after: Revision) -> Result<VecDeque<Delivery>, SubscribeError> {
        let events = &*self.ring.make_contiguous();
        let is_complete = after >= self.ring_floor;
        let revisions = match bucket {
            Bucket::Node(node) => self.node_changes.after(node, after),
            Bucket::Object(path) if is_complete => {
                self.objects.get(path.as_str()).and_then(|object| replay::revisions_of(events, object, after))
            }
            _ => None,
        };
        match revisions {
            Some(revisions) => Ok(replay::at(events, &revisions, filter)),
            None if is_complete => Ok(replay::after(events, after, filter)),
            None => Err(SubscribeError::TooOld { requested: after, oldest: self.ring_floor }),
        }
    }

    fn snapshot(&self, applied: Revision) -> Snapshot {
        let applied = self.retired_at.map_or(applied, |last| last.min(applied));
        Snapshot { objects: self.objects.clone(), since: self.revision, revision: self.revision.max(applied) }
    }

    /// A snapshot that has at least the objects in a bucket.
    fn snapshot_of(&self, bucket: &Bucket, applied: Revision) -> Snapshot {
        let mut snapshot = self.snapshot(applied);
        if let Bucket::Node(node) = bucket {
            let on_node = self.by_node.on(node).filter_map(|path| Some((path.clone(), self.objects.get(path)?.clone())));
            snapshot.objects = on_node.collect();
        }
        snapshot
    }
}

/// How much memory an object needs.
pub(super) fn size_bytes(object: &CachedObject) -> u64 {
    u64::try_from(object.json.len()).unwrap_or(u64::MAX).saturating_add(OBJECT_OVERHEAD_BYTES)
}

/// Why a watch could not start after a revision.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SubscribeError {
    /// The cache no longer has all events after that revision.
    TooOld { requested: Revision, oldest: Revision },
}

impl ResourceCache {
    /// `None` for a kind that is not stored.
    pub fn new(resource: Arc<Resource>, ring_capacity: usize) -> Option<Self> {
        assert!(ring_capacity > 0, "a cache keeps at least one event");
        Some(Self {
            reader: ObjectReader::new(resource)?,
            ring_capacity,
            next_id: AtomicU64::new(0),
            terminated: AtomicU64::new(0),
            state: Mutex::new(State {
                objects: ObjectMap::new(),
                revision: Revision::default(),
                ring: VecDeque::new(),
                ring_floor: Revision::default(),
                ring_bytes: 0,
                has_overflowed: false,
                loaded_at: None,
                unloadable: Revision::default(),
                pins: PinnedSnapshots::default(),
                replaced_bytes: 0,
                watchers: WatcherIndex::default(),
                by_node: PathsByNode::default(),
                node_changes: NodeChanges::default(),
                retired_at: None,
                changed_while_stale: None,
            }),
            loading_snapshot: tokio::sync::Mutex::default(),
            refresh_ended: Notify::new(),
        })
    }

    pub fn resource(&self) -> &Arc<Resource> {
        &self.reader.resource
    }

    /// `core/pods`
    pub fn segment(&self) -> &str {
        &self.reader.storage.segment
    }

    /// Parses a stored object. Logs a malformed one and returns `None`.
    pub fn parse(&self, path: &str, stored: &[u8], revision: Revision) -> Option<Arc<CachedObject>> {
        let log = |error: &String| tracing::error!(path, error, "malformed object is missing in the watch cache");
        self.reader.read(path, stored, revision).inspect_err(log).ok().map(Arc::new)
    }

    pub fn watcher_count(&self) -> usize {
        self.state.lock().watchers.len()
    }

    /// Whether the ring has dropped an event, because it was full or the event was old.
    pub fn has_overflowed(&self) -> bool {
        self.state.lock().has_overflowed
    }

    pub fn object_count(&self) -> usize {
        self.state.lock().objects.len()
    }

    /// How many slow watchers were disconnected since the start.
    pub fn terminated_count(&self) -> u64 {
        self.terminated.load(Ordering::Relaxed)
    }

    pub fn object(&self, path: &str) -> Option<Arc<CachedObject>> {
        self.state.lock().objects.get(path).cloned()
    }

    /// Whether `condition` is true for any of a node's objects in a namespace.
    pub fn any_on_node(&self, node: &str, namespace: &str, condition: impl Fn(&CachedObject) -> bool) -> bool {
        let state = self.state.lock();
        let mut paths = state.by_node.in_namespace(node, namespace);
        paths.any(|path| state.objects.get(path).is_some_and(|object| condition(object)))
    }

    pub fn on_node(&self, node: &str) -> Vec<Arc<CachedObject>> {
        let state = self.state.lock();
        state.by_node.on(node).filter_map(|path| state.objects.get(path).cloned()).collect()
    }

    /// All objects. `applied` must be the revision that all caches had reached **before** this call. The snapshot is complete up
    /// to it.
    pub fn snapshot(&self, applied: Revision) -> Snapshot {
        self.state.lock().snapshot(applied)
    }

    /// Like [`ResourceCache::snapshot`], but objects that the filter does not select may be missing. Such a snapshot must not be
    /// pinned.
    pub fn snapshot_for(&self, filter: &Filter, applied: Revision) -> Snapshot {
        self.state.lock().snapshot_of(&self.bucket(filter), applied)
    }

    /// Whether the filter selects no more than one object, or the objects of one node.
    pub fn selects_few(&self, filter: &Filter) -> bool {
        matches!(self.bucket(filter), Bucket::Object(_) | Bucket::Node(_))
    }

    fn bucket(&self, filter: &Filter) -> Bucket {
        Bucket::of(filter, self.resource().scope == Scope::Namespaced)
    }

    /// The snapshot of a revision, if it was pinned for the pages of a list.
    pub(super) fn pinned(&self, revision: Revision) -> Option<Snapshot> {
        self.state.lock().pins.at(revision)
    }

    /// Keeps a snapshot for the next pages of a list. `own_bytes` is the size of its objects that have been replaced already.
    pub fn pin(&self, snapshot: &Snapshot, own_bytes: u64) {
        let mut state = self.state.lock();
        let replaced = state.replaced_bytes;
        state.pins.pin(snapshot, replaced, own_bytes);
    }

    /// Starts a watch with the first event after `after`.
    ///
    /// # Errors
    /// When the ring no longer has all events since then.
    pub fn subscribe(self: &Arc<Self>, filter: Filter, after: Revision) -> Result<Subscription, SubscribeError> {
        let mut state = self.state.lock();
        let replay = state.missed(&self.bucket(&filter), &filter, after)?;
        Ok(self.register(&mut state, filter, &replay))
    }

    /// The current objects (at least those that the filter selects), and a watch of all later changes.
    pub fn snapshot_and_subscribe(self: &Arc<Self>, filter: Filter, applied: Revision) -> (Snapshot, Subscription) {
        let mut state = self.state.lock();
        let snapshot = state.snapshot_of(&self.bucket(&filter), applied);
        let subscription = self.register(&mut state, filter, &VecDeque::new());
        (snapshot, subscription)
    }

    fn register(self: &Arc<Self>, state: &mut State, filter: Filter, replay: &VecDeque<Delivery>) -> Subscription {
        let id = self.next_id.fetch_add(1, Ordering::Relaxed);
        let bucket = self.bucket(&filter);
        let (sender, receiver) = mpsc::channel(WATCHER_BUFFER_EVENTS);
        if state.retired_at.is_none() {
            state.watchers.insert(bucket.clone(), id, Watcher { filter, sender });
        }
        let cache = Arc::downgrade(self);
        Subscription::new(replay, receiver, move |reason| {
            let Some(cache) = cache.upgrade() else { return };
            let was_registered = cache.state.lock().watchers.remove(&bucket, id);
            if was_registered && reason == EndReason::TooSlow {
                cache.report_slow_watchers(1);
            }
        })
    }

    /// Applies the changes that one transaction made to this resource.
    pub(super) fn apply(&self, revision: Revision, changes: Vec<PathChange>) {
        let mut state = self.state.lock();
        assert!(revision > state.revision, "changes come in the order of their revisions");
        let mut events = Vec::with_capacity(changes.len());
        for (path, current) in changes {
            let path = current.as_ref().map_or_else(|| path.into(), |object| object.path.clone());
            let previous = match &current {
                Some(object) => state.objects.insert(path.clone(), object.clone()),
                None => state.objects.remove(&path),
            };
            if let Some(changed) = &mut state.changed_while_stale {
                changed.insert(path.clone());
            }
            state.by_node.update(&path, previous.as_deref(), current.as_deref());
            if current.is_none() && previous.is_none() {
                continue;
            }
            state.replaced_bytes += previous.as_deref().map_or(0, size_bytes);
            let event = Arc::new(CacheEvent::new(revision, current, previous));
            state.ring_bytes += event.size_bytes();
            state.node_changes.on_new_event(&event);
            events.push(event);
        }
        let disconnected = Self::deliver(&mut state, &events);
        state.ring.extend(events);
        state.revision = revision;
        state.shrink_ring(self.ring_capacity);
        let replaced = state.replaced_bytes;
        state.pins.shrink(replaced);
        drop(state);
        self.report_slow_watchers(disconnected);
    }

    /// Queues the events for their watchers. Returns how many watchers were disconnected, because their queues were full.
    fn deliver(state: &mut State, events: &[Arc<CacheEvent>]) -> u64 {
        let mut disconnected = 0;
        state.watchers.for_each_candidate(events, |watcher| {
            let Some(delivery) = Delivery::of(events, &watcher.filter) else { return true };
            match watcher.sender.try_send(QueuedDelivery::new(&delivery)) {
                Ok(()) => true,
                Err(TrySendError::Full(_)) => {
                    disconnected += 1;
                    false
                }
                Err(TrySendError::Closed(_)) => false,
            }
        });
        disconnected
    }

    /// Call it without the lock, because writing a log line can be slow.
    fn report_slow_watchers(&self, count: u64) {
        if count > 0 {
            self.terminated.fetch_add(count, Ordering::Relaxed);
            tracing::warn!(resource = self.segment(), count, "disconnected slow watchers");
        }
    }

    /// Ends every watch without an error, also those that start later. Their clients resume with the cache that replaces this one.
    /// Returns the recent events. The watchers can read those that they have not received yet for as long as the caller keeps them.
    pub(super) fn retire(&self, last: Revision) -> VecDeque<Arc<CacheEvent>> {
        let mut state = self.state.lock();
        state.retired_at = Some(last);
        state.watchers.drain();
        self.refresh_ended.notify_waiters();
        state.ring.clone()
    }

    /// Ends every watch, and drops all events and pinned snapshots. The objects stay.
    pub(super) fn drop_history(&self, revision: Revision) {
        self.state.lock().start_history_at(revision);
    }

    /// Replaces all objects. Ends every watch, and drops all events and pinned snapshots.
    pub(super) fn replace(&self, objects: ObjectMap, revision: Revision) {
        self.state.lock().replace(objects, revision);
        self.refresh_ended.notify_waiters();
    }
}
