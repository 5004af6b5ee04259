//! A change of one object, and the event that each watcher gets for it.

use std::sync::{Arc, OnceLock};

use trireme_storage::model::Revision;

use super::{CachedObject, Filter};

/// The memory that an event needs in addition to the JSON: names, labels, selectable fields.
const OVERHEAD_BYTES: usize = 512;

/// The type of a watch event.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum EventType {
    Added,
    Modified,
    Deleted,
}

impl EventType {
    /// The value of the field `type`.
    pub fn name(self) -> &'static str {
        match self {
            Self::Added => "ADDED",
            Self::Modified => "MODIFIED",
            Self::Deleted => "DELETED",
        }
    }
}

/// One change, shared by all watchers that select the object.
#[derive(Debug)]
pub struct ObjectChange {
    pub revision: Revision,
    /// The object after the change; `None` when it was deleted.
    pub current: Option<Arc<CachedObject>>,
    /// The object before the change; `None` when it was created.
    pub previous: Option<Arc<CachedObject>>,
    /// The object before the change with the revision of the change. It is made when the first watcher needs it.
    deleted: OnceLock<Box<CachedObject>>,
}

/// The event that one watcher gets for a change. An object that leaves its selection counts as deleted, and one that enters it as
/// added.
#[derive(Clone, Debug)]
pub struct WatchEvent {
    pub kind: EventType,
    pub change: Arc<ObjectChange>,
}

/// What a watcher receives from the cache.
#[derive(Clone, Debug)]
pub enum Delivery {
    Event(WatchEvent),
    /// Several events with the same revision. A stream must not end between them, because its client would resume after all of
    /// them. The API server gives each object of a kind its own revision, so this occurs only for a transaction through the etcd
    /// API, or while the masters are upgraded from a version that could not do so.
    SameRevision(Box<[WatchEvent]>),
    /// The cache was rebuilt, and the events in between are unknown. The watch is over, and the client has to list again.
    Expired,
}

impl Delivery {
    /// What a watcher with this filter gets for the changes of one revision.
    pub(super) fn for_watcher<'a>(changes: impl Iterator<Item = &'a Arc<ObjectChange>>, filter: &Filter) -> Option<Self> {
        let mut events =
            changes.filter_map(|change| Some(WatchEvent { kind: change.event_type_for(filter)?, change: change.clone() }));
        match (events.next()?, events.next()) {
            (only, None) => Some(Self::Event(only)),
            (first, Some(second)) => Some(Self::SameRevision([first, second].into_iter().chain(events).collect())),
        }
    }
}

impl ObjectChange {
    pub fn new(revision: Revision, current: Option<Arc<CachedObject>>, previous: Option<Arc<CachedObject>>) -> Self {
        assert!(current.is_some() || previous.is_some(), "an event is about an object");
        Self { revision, current, previous, deleted: OnceLock::new() }
    }

    /// Roughly how much memory the event needs. Only the larger of its objects counts, because the events of one object share
    /// them.
    pub fn size_bytes(&self) -> usize {
        self.current.iter().chain(&self.previous).map(|object| object.json.len()).max().unwrap_or(0) + OVERHEAD_BYTES
    }

    /// The type of the event for a watcher with this filter; `None` if the watcher gets no event.
    pub fn event_type_for(&self, filter: &Filter) -> Option<EventType> {
        let is_in = self.current.as_ref().is_some_and(|object| filter.matches(object));
        let was_in = self.previous.as_ref().is_some_and(|object| filter.matches(object));
        match (was_in, is_in) {
            (false, true) => Some(EventType::Added),
            (true, true) => Some(EventType::Modified),
            (true, false) => Some(EventType::Deleted),
            (false, false) => None,
        }
    }
}

impl WatchEvent {
    /// The object in the event, with the revision of the event.
    pub fn object(&self) -> &CachedObject {
        let ObjectChange { revision, current, previous, deleted, .. } = self.change.as_ref();
        match (self.kind, previous, current) {
            (EventType::Deleted, Some(object), _) => deleted.get_or_init(|| Box::new(object.at_revision(*revision))),
            (_, _, Some(object)) => object,
            _ => unreachable!("a watcher only gets the event of an object that it has selected"),
        }
    }
}
