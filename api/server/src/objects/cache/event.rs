//! A change of one object, and the event that each watcher gets for it.

use std::sync::{Arc, OnceLock};

use trireme_storage::model::Revision;

use super::{CachedObject, Filter};

/// The memory that an event needs in addition to the JSON: names, labels, selectable fields.
const OVERHEAD_BYTES: usize = 512;

/// The type of a watch event.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ChangeKind {
    Added,
    Modified,
    Deleted,
}

impl ChangeKind {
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
pub struct CacheEvent {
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
    pub kind: ChangeKind,
    pub change: Arc<CacheEvent>,
}

/// What a watcher receives from the cache.
#[derive(Clone, Debug)]
pub enum Delivery {
    Event(WatchEvent),
    /// Several events with the same revision. A stream must not end between them, because its client would resume after all of them.
    Transaction(Box<[WatchEvent]>),
    /// The cache was rebuilt, and the events in between are unknown. The watch is over, and the client has to list again.
    Expired,
}

impl Delivery {
    /// What a watcher with this filter gets for the changes of one revision.
    pub(super) fn of<'a>(changes: impl Iterator<Item = &'a Arc<CacheEvent>>, filter: &Filter) -> Option<Self> {
        let mut events = changes.filter_map(|change| Some(WatchEvent { kind: change.kind_for(filter)?, change: change.clone() }));
        match (events.next()?, events.next()) {
            (only, None) => Some(Self::Event(only)),
            (first, Some(second)) => Some(Self::Transaction([first, second].into_iter().chain(events).collect())),
        }
    }
}

impl CacheEvent {
    pub fn new(revision: Revision, current: Option<Arc<CachedObject>>, previous: Option<Arc<CachedObject>>) -> Self {
        assert!(current.is_some() || previous.is_some(), "an event is about an object");
        Self { revision, current, previous, deleted: OnceLock::new() }
    }

    /// Roughly how much memory the event needs. Only the larger of its objects counts, because the events of one object share them.
    pub fn size_bytes(&self) -> usize {
        self.current.iter().chain(&self.previous).map(|object| object.json.len()).max().unwrap_or(0) + OVERHEAD_BYTES
    }

    /// The type of the event for a watcher with this filter; `None` if the watcher gets no event.
    pub fn kind_for(&self, filter: &Filter) -> Option<ChangeKind> {
        let is_in = self.current.as_ref().is_some_and(|object| filter.matches(object));
        let was_in = self.previous.as_ref().is_some_and(|object| filter.matches(object));
        match (was_in, is_in) {
            (false, true) => Some(ChangeKind::Added),
            (true, true) => Some(ChangeKind::Modified),
            (true, false) => Some(ChangeKind::Deleted),
            (false, false) => None,
        }
    }
}

impl WatchEvent {
    /// The object in the event, with the revision of the event.
    pub fn object(&self) -> &CachedObject {
        let CacheEvent { revision, current, previous, deleted, .. } = self.change.as_ref();
        match (self.kind, previous, current) {
            (ChangeKind::Deleted, Some(object), _) => deleted.get_or_init(|| Box::new(object.at_revision(*revision))),
            (_, _, Some(object)) => object,
            _ => unreachable!("a watcher only gets the event of an object that it has selected"),
        }
    }
}
