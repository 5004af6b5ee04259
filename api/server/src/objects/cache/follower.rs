//! Indexes that follow the caches of some kinds in the order of the log.
//!
//! Invariant: a follower has a change before the caches count its revision as applied, so a read barrier also holds for it.

use std::{collections::BTreeMap, sync::Arc};

use trireme_storage::model::Revision;

use super::{CachedObject, Catalogue, resource::PathChange};
use crate::limits::work_pool::{HEAVY_BYTES, run_blocking};

pub struct FollowedChange {
    /// `core/pods`
    pub segment: String,
    /// `default/web`
    pub path: String,
    /// `None` when it was deleted.
    pub object: Option<Arc<CachedObject>>,
}

/// All caches wait for a follower, so its work must not grow faster than the size of the changed objects.
pub trait Follower: Send + Sync {
    fn follows(&self, segment: &str) -> bool;

    /// Applies the changes of one transaction.
    fn apply(&self, changes: &[FollowedChange], at: Revision);

    /// Starts again with these objects.
    fn replace(&self, objects: &[FollowedChange], at: Revision);
}

pub(super) async fn fill_all(followers: &[Arc<dyn Follower>], filled: &Catalogue, at: Revision) {
    for follower in followers {
        let mut followed = Vec::new();
        for cache in filled.caches().filter(|cache| follower.follows(cache.segment())) {
            let objects = cache.snapshot(at).objects;
            followed.extend(objects.iter().map(|(path, object)| change(cache.segment(), path, Some(object))));
        }
        deliver(follower, followed, move |follower, objects| follower.replace(objects, at)).await;
    }
}

/// `changes` are by segment.
pub(super) async fn apply_to_all(followers: &[Arc<dyn Follower>], changes: &BTreeMap<String, Vec<PathChange>>, at: Revision) {
    for follower in followers {
        let mut followed = Vec::new();
        for (segment, changes) in changes.iter().filter(|(segment, _)| follower.follows(segment)) {
            followed.extend(changes.iter().map(|(path, object)| change(segment, path, object.as_ref())));
        }
        if !followed.is_empty() {
            deliver(follower, followed, move |follower, changes| follower.apply(changes, at)).await;
        }
    }
}

fn change(segment: &str, path: &str, object: Option<&Arc<CachedObject>>) -> FollowedChange {
    FollowedChange { segment: segment.to_owned(), path: path.to_owned(), object: object.cloned() }
}

async fn deliver(
    follower: &Arc<dyn Follower>,
    changes: Vec<FollowedChange>,
    call: impl FnOnce(&dyn Follower, &[FollowedChange]) + Send + 'static,
) {
    let size_bytes: usize = changes.iter().flat_map(|change| &change.object).map(|object| object.json.len()).sum();
    let follower = follower.clone();
    let work = move || call(follower.as_ref(), &changes);
    if size_bytes > HEAVY_BYTES { run_blocking(work).await } else { work() }
}
