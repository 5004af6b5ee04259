//! The cache of one resource.

use std::{
    collections::VecDeque,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
    time::Duration,
};

use parking_lot::Mutex;
use tokio::{
    sync::mpsc::{self, error::TrySendError},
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
};
use crate::objects::outline::{Outline, has_outline};

/// How many events may wait for a slow watcher before it is disconnected.
const WATCHER_BUFFER_EVENTS: usize = 1024;

/// Roughly how much memory the recent events of one resource may need.
const RING_LIMIT_BYTES: usize = 64 * 1024 * 1024;
/// The same after events were loaded from history.
const LOADED_RING_LIMIT_BYTES: usize = 256 * 1024 * 1024;
/// How long events from history are kept for other watches that resume.
const LOADED_EVENTS_LIFETIME: Duration = Duration::from_secs(75);

/// How many revisions before the oldest event may be loaded. Bookmarks come every minute, so up to 1,700 writes a second this is
/// enough for all clients that use them. A client with an older resourceVersion gets 410 and lists again.
const LOADED_REVISIONS_LIMIT: u64 = 100_000;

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
    outline_revision: Revision,
    /// The last revision of a cache that the feeder no longer feeds.
    retired_at: Option<Revision>,
}

impl State {
    /// Drops the oldest events until the ring meets its limits.
    fn shrink_ring(&mut self, capacity: usize) {
        let is_loaded = self.loaded_at.is_some_and(|at| at.elapsed() < LOADED_EVENTS_LIFETIME);
        let (capacity, limit) = if is_loaded { (usize::MAX, LOADED_RING_LIMIT_BYTES) } else { (capacity, RING_LIMIT_BYTES) };
        while self.ring.len() > capacity || self.ring_bytes > limit && self.ring.len() > 1 {
            let Some(dropped) = self.ring.pop_front() else { return };
            self.ring_bytes = self.ring_bytes.saturating_sub(dropped.size_bytes());
            self.ring_floor = dropped.revision;
            self.has_overflowed = true;
            self.node_changes.on_dropped_event(&dropped, |node| self.by_node.on(node).next().is_some());
            if is_loaded {
                self.unloadable = dropped.revision;
            }
        }
    }

    /// A whole zone of nodes may resume at once. Their watches must not each search the ring.
    fn missed(&mut self, bucket: &Bucket, filter: &Filter, after: Revision) -> Result<VecDeque<Delivery>, SubscribeError> {
        let events = &*self.ring.make_contiguous();
        let is_complete = after >= self.ring_floor;
        let revisions = match bucket {
            Bucket::Node(node) => self.node_changes.after(node, after),
            Bucket::Outlines(Outline::WithoutReadiness) if after >= self.outline_revision => Some(Vec::new()),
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
                outline_revision: Revision::default(),
                retired_at: None,
            }),
            loading_snapshot: tokio::sync::Mutex::default(),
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

    /// Whether the cache has seen more events than it keeps.
    pub fn has_overflowed(&self) -> bool {
        self.state.lock().has_overflowed
    }

    /// No outline without readiness has changed after this revision.
    pub fn outline_revision(&self) -> Revision {
        self.state.lock().outline_revision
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
        Ok(self.register(&mut state, filter, replay))
    }

    /// The current objects (at least those that the filter selects), and a watch of all later changes.
    pub fn snapshot_and_subscribe(self: &Arc<Self>, filter: Filter, applied: Revision) -> (Snapshot, Subscription) {
        let mut state = self.state.lock();
        let snapshot = state.snapshot_of(&self.bucket(&filter), applied);
        let subscription = self.register(&mut state, filter, VecDeque::new());
        (snapshot, subscription)
    }

    fn register(self: &Arc<Self>, state: &mut State, filter: Filter, replay: VecDeque<Delivery>) -> Subscription {
        let id = self.next_id.fetch_add(1, Ordering::Relaxed);
        let bucket = self.bucket(&filter);
        let (sender, receiver) = mpsc::channel(WATCHER_BUFFER_EVENTS);
        if state.retired_at.is_none() {
            state.watchers.insert(bucket.clone(), id, Watcher { filter, sender });
        }
        let cache = Arc::downgrade(self);
        Subscription::new(replay, receiver, move || {
            if let Some(cache) = cache.upgrade() {
                cache.state.lock().watchers.remove(&bucket, id);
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
        if has_outline(self.resource()) && events.iter().any(|event| event.changes(Outline::WithoutReadiness)) {
            state.outline_revision = revision;
        }
        self.deliver(&mut state, &events);
        state.ring.extend(events);
        state.revision = revision;
        state.shrink_ring(self.ring_capacity);
        let replaced = state.replaced_bytes;
        state.pins.shrink(replaced);
    }

    /// The last revision whose events must be loaded from history, so that watches can resume after `after`. `None` if no events
    /// are missing, or too many. The ring has a higher limit for some time after this call.
    pub(super) fn begin_loading(&self, after: Revision) -> Option<Revision> {
        let mut state = self.state.lock();
        let missing = state.ring_floor.0.saturating_sub(after.0);
        if missing == 0 || missing > LOADED_REVISIONS_LIMIT || after < state.unloadable {
            return None;
        }
        state.loaded_at = Some(Instant::now());
        Some(state.ring_floor)
    }

    /// Adds all events after `after` up to `floor` in front of the ring, which started after `floor`.
    pub(super) fn prepend(&self, events: Vec<Arc<CacheEvent>>, after: Revision, floor: Revision) {
        let mut state = self.state.lock();
        // The cache may have been rebuilt in the meantime.
        if state.ring_floor != floor {
            return;
        }
        // The ring may still have a part of the transaction at `floor`, of which the rest was dropped.
        while state.ring.front().is_some_and(|event| event.revision <= floor) {
            let known = state.ring.pop_front();
            state.ring_bytes = state.ring_bytes.saturating_sub(known.map_or(0, |event| event.size_bytes()));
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

    fn deliver(&self, state: &mut State, events: &[Arc<CacheEvent>]) {
        state.watchers.for_each_candidate(events, |watcher| {
            let Some(delivery) = Delivery::of(events, &watcher.filter) else { return true };
            match watcher.sender.try_send(delivery) {
                Ok(()) => true,
                Err(TrySendError::Full(_)) => {
                    self.terminated.fetch_add(1, Ordering::Relaxed);
                    tracing::warn!(resource = self.segment(), "disconnected a slow watcher");
                    false
                }
                Err(TrySendError::Closed(_)) => false,
            }
        });
    }

    /// Ends every watch without an error, also those that start later. Their clients resume with the cache that replaces this one.
    pub(super) fn retire(&self, last: Revision) {
        let mut state = self.state.lock();
        state.retired_at = Some(last);
        state.watchers.drain();
    }

    /// Replaces all objects. Ends every watch, and drops all events and pinned snapshots.
    pub(super) fn replace(&self, objects: ObjectMap, revision: Revision) {
        let mut state = self.state.lock();
        state.by_node = PathsByNode::of(&objects);
        state.node_changes = NodeChanges::starting_at(revision);
        state.outline_revision = revision;
        state.objects = objects;
        state.revision = revision;
        state.ring.clear();
        state.ring_bytes = 0;
        state.has_overflowed = false;
        state.ring_floor = revision;
        state.pins.clear();
        for watcher in state.watchers.drain() {
            // A watcher whose buffer is full finds out when its channel closes.
            let _ = watcher.sender.try_send(Delivery::Expired);
        }
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use trireme_kinds::builtin;

    use super::*;
    use crate::{objects::cache::TryNext, query::Query};

    fn cache(ring_capacity: usize) -> Arc<ResourceCache> {
        let registry = builtin::default_registry();
        let resource = registry.get("", "v1", "configmaps").expect("config maps").clone();
        Arc::new(ResourceCache::new(resource, ring_capacity).expect("a cache"))
    }

    fn put(cache: &ResourceCache, path: &str, revision: u64) {
        let stored = br#"{"apiVersion":"v1","kind":"ConfigMap","metadata":{}}"#;
        let object = cache.parse(path, stored, Revision(revision)).expect("an object");
        cache.apply(Revision(revision), vec![(path.to_owned(), Some(object))]);
    }

    fn filter(cache: &ResourceCache, namespace: Option<&str>) -> Filter {
        Filter::parse(cache.resource(), namespace, None, &Query::default()).expect("a filter")
    }

    #[tokio::test]
    async fn only_slow_watchers_are_disconnected() {
        let cache = cache(10_000);
        let mut slow = cache.subscribe(filter(&cache, None), Revision(0)).expect("a watch");
        let mut elsewhere = cache.subscribe(filter(&cache, Some("other")), Revision(0)).expect("a watch");
        let events = u64::try_from(WATCHER_BUFFER_EVENTS).expect("a number") + 1;
        for revision in 1..=events {
            put(&cache, "n/a", revision);
        }
        put(&cache, "other/a", events + 1);
        assert_eq!((cache.terminated_count(), cache.watcher_count()), (1, 1));
        let mut read = 0;
        while let TryNext::Delivery(Delivery::Event(event)) = slow.try_next() {
            read += 1;
            assert_eq!(event.change.revision, Revision(read), "the delivered events have no gap");
        }
        assert!(matches!(slow.try_next(), TryNext::Disconnected), "not the same as a watcher that has received everything");
        assert!(slow.next().await.is_none());
        assert_eq!(read, events - 1);
        assert!(matches!(elsewhere.next().await, Some(Delivery::Event(event)) if event.change.revision == Revision(events + 1)));
        assert!(matches!(elsewhere.try_next(), TryNext::Empty));
        drop(elsewhere);
        assert_eq!(cache.watcher_count(), 0);
    }

    #[test]
    fn a_resumed_watch_of_one_object_gets_exactly_its_later_changes() {
        let cache = cache(10);
        for (path, revision) in [("n/a", 1), ("n/a", 2), ("n/b", 3)] {
            put(&cache, path, revision);
        }
        let replayed = |after| {
            let filter = Filter::parse(cache.resource(), Some("n"), Some("a"), &Query::default()).expect("a filter");
            let mut watch = cache.subscribe(filter, Revision(after)).expect("a watch");
            std::iter::from_fn(|| matches!(watch.try_next(), TryNext::Delivery(_)).then_some(())).count()
        };
        assert_eq!([0, 1, 2, 3].map(replayed), [2, 1, 0, 0]);
        cache.apply(Revision(4), vec![("n/a".to_owned(), None)]);
        assert_eq!([2, 3, 4].map(replayed), [1, 1, 0]);
    }

    #[test]
    fn a_list_of_one_node_reads_only_its_pods() {
        let registry = builtin::default_registry();
        let cache = ResourceCache::new(registry.get("", "v1", "pods").expect("pods").clone(), 10).expect("a cache");
        for (revision, path, node) in [(1, "a/x", "n1"), (2, "a/y", "n2"), (3, "b/x", "n1"), (4, "b/y", "")] {
            let stored = format!(r#"{{"apiVersion":"v1","kind":"Pod","metadata":{{}},"spec":{{"nodeName":"{node}"}}}}"#);
            let object = cache.parse(path, stored.as_bytes(), Revision(revision)).expect("an object");
            cache.apply(Revision(revision), vec![(path.to_owned(), Some(object))]);
        }
        let paths = |selector: &str| {
            let query = Query::parse(Some(&format!("fieldSelector={selector}")));
            let filter = Filter::parse(cache.resource(), None, None, &query).expect("a filter");
            let snapshot = cache.snapshot_for(&filter, Revision(0));
            assert_eq!(snapshot.revision, Revision(4));
            snapshot.objects.keys().map(|path| path.to_string()).collect::<Vec<_>>()
        };
        assert_eq!(paths("spec.nodeName%3Dn1"), ["a/x", "b/x"]);
        assert_eq!(paths("spec.nodeName%3Dn3"), [""; 0]);
        assert_eq!(paths("spec.nodeName%3D").len(), 4, "pods without a node are not indexed");
    }

    fn pod_cache(ring_capacity: usize) -> Arc<ResourceCache> {
        let pods = builtin::default_registry().get("", "v1", "pods").expect("pods").clone();
        Arc::new(ResourceCache::new(pods, ring_capacity).expect("a cache"))
    }

    /// Each change is the number of a pod, and that of its node unless the pod is deleted.
    fn change_pods(cache: &ResourceCache, revision: u64, changes: impl IntoIterator<Item = (u8, Option<u8>)>) {
        let changes = changes.into_iter().map(|(pod, node)| {
            let path = format!("n/{pod}");
            let stored = |node| format!(r#"{{"metadata":{{}},"spec":{{"nodeName":"{node}"}}}}"#);
            let object = node.and_then(|node| cache.parse(&path, stored(node).as_bytes(), Revision(revision)));
            (path, object)
        });
        cache.apply(Revision(revision), changes.collect());
    }

    /// What the watch of a node gets when it resumes; `None` if it is too old.
    fn missed_by(cache: &Arc<ResourceCache>, node: u8, after: u64) -> Option<Vec<String>> {
        let query = Query::parse(Some(&format!("fieldSelector=spec.nodeName%3D{node}")));
        let mut watch = cache.subscribe(Filter::parse(cache.resource(), None, None, &query).ok()?, Revision(after)).ok()?;
        let mut events = Vec::new();
        while let TryNext::Delivery(delivery) = watch.try_next() {
            match delivery {
                Delivery::Event(event) => events.push(event),
                Delivery::Transaction(all) => events.extend(all),
                Delivery::Expired => return None,
            }
        }
        Some(events.iter().map(|event| format!("{:?} {} {}", event.kind, event.object().path, event.change.revision)).collect())
    }

    #[test]
    fn a_node_resumes_although_the_events_of_other_nodes_are_gone() {
        let cache = pod_cache(2);
        for (revision, pod) in (1..).zip([1, 2, 2, 2, 1, 2]) {
            change_pods(&cache, revision, [(pod, Some(pod))]);
        }
        assert_eq!(missed_by(&cache, 1, 1), Some(vec!["Modified n/1 5".to_owned()]));
        assert_eq!(missed_by(&cache, 3, 1), Some(Vec::new()));
        assert_eq!((missed_by(&cache, 1, 0), missed_by(&cache, 2, 1)), (None, None));
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(64))]
        #[test]
        fn a_node_that_resumes_misses_nothing(
            transactions in prop::collection::vec(prop::collection::btree_map(0..4_u8, prop::option::of(0..4_u8), 1..3), 1..20),
        ) {
            let cache = pod_cache(3);
            let mut nodes = [None; 4];
            let mut history = Vec::new();
            for (revision, changes) in (1..).zip(&transactions) {
                change_pods(&cache, revision, changes.clone());
                for (&pod, &node) in changes {
                    history.push((revision, [std::mem::replace(&mut nodes[usize::from(pod)], node), node]));
                }
            }
            for (node, after) in (0..4).flat_map(|node| (0..=transactions.len() as u64).map(move |after| (node, after))) {
                let missed = history.iter().filter(|(revision, nodes)| *revision > after && nodes.contains(&Some(node))).count();
                prop_assert!(missed_by(&cache, node, after).is_none_or(|events| events.len() == missed));
            }
        }

        #[test]
        fn a_watch_of_one_object_or_node_resumes_with_what_a_search_of_all_events_finds(
            transactions in prop::collection::vec(prop::collection::btree_map(0..3_u8, prop::option::of(0..2_u8), 1..3), 1..20),
        ) {
            let cache = pod_cache(100);
            for (revision, changes) in (1..).zip(&transactions) {
                change_pods(&cache, revision, changes.clone());
            }
            let mut state = cache.state.lock();
            for (name, query) in [(Some("1"), None), (None, Some("fieldSelector=spec.nodeName%3D1"))] {
                let filter = Filter::parse(cache.resource(), Some("n"), name, &Query::parse(query)).expect("a filter");
                for after in (0..=transactions.len() as u64).map(Revision) {
                    let [found, searched] = [cache.bucket(&filter), Bucket::All].map(|bucket| state.missed(&bucket, &filter, after));
                    prop_assert_eq!(format!("{found:?}"), format!("{searched:?}"));
                }
            }
        }
    }

    #[tokio::test]
    async fn a_rebuilt_cache_ends_its_watches() {
        let cache = cache(10);
        put(&cache, "n/a", 1);
        let mut watch = cache.subscribe(filter(&cache, None), Revision(1)).expect("a watch");
        cache.replace(ObjectMap::new(), Revision(9));
        assert!(matches!(watch.next().await, Some(Delivery::Expired)));
        assert!(watch.next().await.is_none());
        let too_old = cache.subscribe(filter(&cache, None), Revision(5)).map(|_| ());
        assert_eq!(too_old, Err(SubscribeError::TooOld { requested: Revision(5), oldest: Revision(9) }));
        assert_eq!(cache.snapshot(Revision(0)).revision, Revision(9));
    }

    #[test]
    fn the_ring_is_bounded_in_bytes() {
        let cache = cache(10_000);
        let text = "x".repeat(1024 * 1024);
        let stored = format!(r#"{{"apiVersion":"v1","kind":"ConfigMap","metadata":{{}},"data":{{"k":"{text}"}}}}"#);
        for revision in 1..=100 {
            let object = cache.parse("n/a", stored.as_bytes(), Revision(revision)).expect("an object");
            cache.apply(Revision(revision), vec![("n/a".to_owned(), Some(object))]);
        }
        let state = cache.state.lock();
        assert!(state.ring_bytes <= RING_LIMIT_BYTES, "{}", state.ring_bytes);
        assert_eq!(state.ring_bytes, state.ring.iter().map(|event| event.size_bytes()).sum::<usize>());
        let kept = u64::try_from(state.ring.len()).expect("a number");
        assert!((20..64).contains(&kept), "{kept}");
        assert_eq!(state.ring_floor, Revision(100 - kept), "a watch cannot resume before the oldest event");
    }

    #[test]
    fn the_ring_drops_the_oldest_events() {
        let cache = cache(2);
        for revision in 1..=4 {
            put(&cache, "n/a", revision);
        }
        assert!(cache.subscribe(filter(&cache, None), Revision(1)).is_err());
        let mut watch = cache.subscribe(filter(&cache, None), Revision(2)).map_err(|_| ()).expect("a watch");
        let revisions: Vec<u64> = std::iter::from_fn(|| match watch.try_next() {
            TryNext::Delivery(Delivery::Event(event)) => Some(event.change.revision.0),
            _ => None,
        })
        .collect();
        assert_eq!(revisions, [3, 4]);
    }

    #[test]
    fn the_events_of_one_revision_are_delivered_together() {
        let cache = cache(10);
        let subscribe = || cache.subscribe(filter(&cache, None), Revision(0)).expect("a watch");
        let live = subscribe();
        let change = |path: &str| (path.to_owned(), cache.parse(path, br#"{"metadata":{}}"#, Revision(1)));
        cache.apply(Revision(1), vec![change("n/a"), change("n/b")]);
        for mut watch in [live, subscribe()] {
            assert!(matches!(watch.try_next(), TryNext::Delivery(Delivery::Transaction(events)) if events.len() == 2));
            assert!(matches!(watch.try_next(), TryNext::Empty));
        }
    }

    #[test]
    fn a_watch_of_outlines_resumes_from_before_the_ring_unless_one_has_changed() {
        let nodes = builtin::default_registry().get("", "v1", "nodes").expect("nodes").clone();
        let cache = Arc::new(ResourceCache::new(nodes, 1).expect("a cache"));
        for (revision, zone) in [(1, "a"), (2, "b"), (3, "b"), (4, "b")] {
            let stored = format!(r#"{{"apiVersion":"v1","kind":"Node","metadata":{{"labels":{{"zone":"{zone}"}}}}}}"#);
            cache.apply(Revision(revision), vec![("n".to_owned(), cache.parse("n", stored.as_bytes(), Revision(revision)))]);
        }
        let query = Query::parse(Some("trireme.io/outline=without-readiness"));
        let filter = Filter::parse(cache.resource(), None, None, &query).expect("a filter");
        assert_eq!([1, 2].map(|after| cache.subscribe(filter.clone(), Revision(after)).is_ok()), [false, true]);
    }
}
