//! Fills the cache of a changed CRD while the feeder goes on.
//!
//! A new schema can prune and default the stored objects differently, so they must all be read again. Until then the new cache is
//! *stale*: it has the objects of the old cache, and the feeder applies changes to it as to any other. That is enough for quotas
//! and for the cleanup of a CRD, which need to know which objects exist. Requests for objects wait until the cache is refreshed.

use std::collections::HashSet;

use trireme_storage::model::Revision;

use super::{ObjectMap, ResourceCache};

impl ResourceCache {
    /// Starts with the objects that the cache of the previous CRD has at `revision`.
    pub fn begin_refresh(&self, previous: &Self, revision: Revision) {
        let objects = previous.snapshot(revision).objects;
        let mut state = self.state.lock();
        state.replace(objects, revision);
        state.changed_while_stale = Some(HashSet::new());
    }

    /// `objects` were read from the store at the revision at which the refresh began. Objects that have changed since then are
    /// already cached under the new CRD.
    pub fn finish_refresh(&self, mut objects: ObjectMap) {
        let mut state = self.state.lock();
        // The feeder may have filled the cache in the meantime.
        let Some(changed) = state.changed_while_stale.take() else { return };
        for path in changed {
            match state.objects.get(&path) {
                Some(object) => objects.insert(path, object.clone()),
                None => objects.remove(&path),
            };
        }
        let stale_objects = state.objects.clone();
        let revision = state.revision;
        state.replace(objects, revision);
        drop(state);
        self.refresh_ended.notify_waiters();
        // Freeing many objects takes long, so the lock must not be held.
        drop(stale_objects);
    }

    /// Whether some objects were read under a previous CRD.
    pub fn is_stale(&self) -> bool {
        self.state.lock().changed_while_stale.is_some()
    }

    pub fn is_retired(&self) -> bool {
        self.state.lock().retired_at.is_some()
    }

    /// Waits until the cache is not stale, or another cache has replaced it.
    pub async fn wait_for_refresh(&self) {
        let ended = self.refresh_ended.notified();
        if self.is_stale() && !self.is_retired() {
            ended.await;
        }
    }
}
