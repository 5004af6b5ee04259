//! Secondary indexes, such as the RBAC index, that the feeder updates synchronously with each change of some kinds, in log order.
//!
//! Invariant: an observer has a change before the caches count its revision as applied, so a read barrier also holds for it.

use std::{collections::BTreeMap, sync::Arc};

use trireme_storage::model::Revision;

use super::{CachedObject, Catalogue, resource::PathChange};
use crate::limits::work_pool::{HEAVY_BYTES, run_blocking};

pub struct ObservedChange {
    /// The group and the resource, such as `core/pods`.
    pub segment: String,
    /// `default/web`
    pub path: String,
    /// `None` when it was deleted.
    pub object: Option<Arc<CachedObject>>,
}

/// All caches wait for an observer, so its work must not grow faster than the size of the changed objects.
pub trait ChangeObserver: Send + Sync {
    fn observes(&self, segment: &str) -> bool;

    /// Applies the changes of one transaction.
    fn apply(&self, changes: &[ObservedChange], at: Revision);

    /// Starts again with these objects.
    fn replace(&self, objects: &[ObservedChange], at: Revision);
}

pub(super) async fn fill_all(observers: &[Arc<dyn ChangeObserver>], filled: &Catalogue, at: Revision) {
    for observer in observers {
        let mut followed = Vec::new();
        for cache in filled.caches().filter(|cache| observer.observes(cache.segment())) {
            let objects = cache.snapshot(at).objects;
            followed.extend(objects.iter().map(|(path, object)| change(cache.segment(), path, Some(object))));
        }
        deliver(observer, followed, move |observer, objects| observer.replace(objects, at)).await;
    }
}

/// `changes` are by segment.
pub(super) async fn apply_to_all(
    observers: &[Arc<dyn ChangeObserver>],
    changes: &BTreeMap<String, Vec<PathChange>>,
    at: Revision,
) {
    for observer in observers {
        let mut followed = Vec::new();
        for (segment, changes) in changes.iter().filter(|(segment, _)| observer.observes(segment)) {
            followed.extend(changes.iter().map(|(path, object)| change(segment, path, object.as_ref())));
        }
        if !followed.is_empty() {
            deliver(observer, followed, move |observer, changes| observer.apply(changes, at)).await;
        }
    }
}

fn change(segment: &str, path: &str, object: Option<&Arc<CachedObject>>) -> ObservedChange {
    ObservedChange { segment: segment.to_owned(), path: path.to_owned(), object: object.cloned() }
}

async fn deliver(
    observer: &Arc<dyn ChangeObserver>,
    changes: Vec<ObservedChange>,
    call: impl FnOnce(&dyn ChangeObserver, &[ObservedChange]) + Send + 'static,
) {
    let size_bytes: usize = changes.iter().flat_map(|change| &change.object).map(|object| object.json.len()).sum();
    let observer = observer.clone();
    let work = move || call(observer.as_ref(), &changes);
    if size_bytes > HEAVY_BYTES { run_blocking(work).await } else { work() }
}
