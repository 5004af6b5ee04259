//! The cache of one resource.

mod refresh;
mod ring;
#[cfg(test)]
mod tests;
mod watchers;

use std::{
    collections::{HashSet, VecDeque},
    sync::{Arc, atomic::AtomicU64},
};

use parking_lot::Mutex;
use tokio::{sync::Notify, time::Instant};
use trireme_kinds::registry::{Resource, Scope};
use trireme_storage::model::Revision;

use super::{
    CachedObject, Filter, ObjectChange, ObjectMap, Snapshot, bucket::Bucket, by_node::PathsByNode, index::WatcherIndex,
    node_changes::NodeChanges, object::ObjectReader, pinned_snapshots::PinnedSnapshots,
};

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
    state: Mutex<CacheContents>,
    /// Locked while an older snapshot is read from the store.
    pub(super) loading_snapshot: tokio::sync::Mutex<()>,
    /// Notified when the cache is no longer stale, or is retired.
    refresh_ended: Notify,
}

struct CacheContents {
    objects: ObjectMap,
    /// The revision of the newest change in `objects`.
    revision: Revision,
    /// The recent events, oldest first: all with a revision above `ring_floor`.
    ring: VecDeque<Arc<ObjectChange>>,
    ring_floor: Revision,
    /// The size of all events in `ring`.
    ring_bytes: usize,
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

impl CacheContents {
    fn replace(&mut self, objects: ObjectMap, revision: Revision) {
        self.by_node = PathsByNode::from_objects(&objects);
        self.objects = objects;
        self.changed_while_stale = None;
        self.start_history_at(revision);
    }

    fn start_history_at(&mut self, revision: Revision) {
        self.node_changes = NodeChanges::starting_at(revision);
        self.revision = revision;
        self.ring.clear();
        self.ring_bytes = 0;
        self.ring_floor = revision;
        self.pins.clear();
        for watcher in self.watchers.drain() {
            watcher.expire();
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
            state: Mutex::new(CacheContents {
                objects: ObjectMap::new(),
                revision: Revision::default(),
                ring: VecDeque::new(),
                ring_floor: Revision::default(),
                ring_bytes: 0,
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

    /// The group and the resource as they appear in storage keys, such as `core/pods`.
    pub fn segment(&self) -> &str {
        &self.reader.storage.segment
    }

    /// Parses a stored object. Logs a malformed one and returns `None`.
    pub fn parse(&self, path: &str, stored: &[u8], revision: Revision) -> Option<Arc<CachedObject>> {
        match self.reader.read(path, stored, revision) {
            Ok(object) => Some(Arc::new(object)),
            Err(error) => {
                tracing::error!(path, error = error.to_string(), "malformed object is missing in the watch cache");
                None
            }
        }
    }

    pub fn object_count(&self) -> usize {
        self.state.lock().objects.len()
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

    fn bucket(&self, filter: &Filter) -> Bucket {
        Bucket::for_filter(filter, self.resource().scope == Scope::Namespaced)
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
            let event = Arc::new(ObjectChange::new(revision, current, previous));
            state.ring_bytes += event.size_bytes();
            state.node_changes.on_new_event(&event);
            events.push(event);
        }
        let disconnected = state.notify_watchers(&events, revision);
        state.ring.extend(events);
        state.revision = revision;
        state.shrink_ring(self.ring_capacity);
        let replaced = state.replaced_bytes;
        state.pins.shrink(replaced);
        drop(state);
        self.report_slow_watchers(disconnected);
    }

    /// Ends every watch without an error, also those that start later. Their clients resume with the cache that replaces this
    /// one. Returns whether any watcher has unread events, which it can read for as long as the caller keeps the cache.
    pub(super) fn retire(&self, last: Revision) -> bool {
        let mut state = self.state.lock();
        state.retired_at = Some(last);
        let mut has_unread_events = false;
        for watcher in state.watchers.drain() {
            has_unread_events |= watcher.disconnect();
        }
        self.refresh_ended.notify_waiters();
        has_unread_events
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
