//! Finds the events that a watch has missed among the recent ones, which are in the order of their revisions.

use std::{collections::VecDeque, sync::Arc};

use trireme_storage::model::Revision;

use super::{CacheEvent, CachedObject, Delivery, Filter};

/// Compares every event after a revision with the filter.
pub fn after(events: &[Arc<CacheEvent>], after: Revision, filter: &Filter) -> VecDeque<Delivery> {
    let later = &events[events.partition_point(|event| event.revision <= after)..];
    later.chunk_by(|left, right| left.revision == right.revision).filter_map(|changes| Delivery::of(changes, filter)).collect()
}

/// Looks only at the events of these revisions.
pub fn at(events: &[Arc<CacheEvent>], revisions: &[Revision], filter: &Filter) -> VecDeque<Delivery> {
    revisions.iter().filter_map(|revision| Delivery::of(transaction(events, *revision), filter)).collect()
}

/// The revisions of an object's changes after `after`; `None` if it is newer, because another may have had its name before.
pub fn revisions_of(events: &[Arc<CacheEvent>], object: &CachedObject, after: Revision) -> Option<Vec<Revision>> {
    let wrote_it = |event: &&Arc<CacheEvent>| event.current.as_ref().is_some_and(|current| current.path == object.path);
    let mut revisions = Vec::new();
    let mut revision = object.revision;
    while revision > after {
        revisions.push(revision);
        revision = transaction(events, revision).iter().find(wrote_it)?.previous.as_ref()?.revision;
    }
    revisions.reverse();
    Some(revisions)
}

fn transaction(events: &[Arc<CacheEvent>], revision: Revision) -> &[Arc<CacheEvent>] {
    &events[events.partition_point(|event| event.revision < revision)..events.partition_point(|event| event.revision <= revision)]
}
