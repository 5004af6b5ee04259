//! Loads snapshots and events from the store's history when the caches no longer have them.

use std::{collections::HashMap, ops::ControlFlow, sync::Arc};

use tokio::runtime::Handle;
use trireme_storage::{
    model::{Event, EventKind, KeyRange, KeyValue, Revision},
    store::{Store, StoreError},
};

use super::{CacheEvent, CachedObject, Caches, ObjectMap, ResourceCache, Snapshot, resource::size_bytes};
use crate::objects::keys;

/// The events of one resource while they are loaded.
struct LoadedEvents {
    cache: Arc<ResourceCache>,
    /// The ring has all events after this revision.
    floor: Revision,
    events: Vec<Arc<CacheEvent>>,
    /// The objects after the last event.
    objects: HashMap<String, Arc<CachedObject>>,
}

impl ResourceCache {
    /// All objects at a revision that the caches have reached. A snapshot that has to be read from the store is kept for the next
    /// pages.
    ///
    /// # Errors
    /// The store's: [`StoreError::Compacted`] when its history no longer holds the revision.
    pub async fn snapshot_at(self: &Arc<Self>, store: &Arc<dyn Store>, revision: Revision) -> Result<Snapshot, StoreError> {
        let present = self.snapshot(revision);
        if present.since <= revision {
            return Ok(present);
        }
        let compacted = store.compacted_revision();
        if revision < compacted {
            return Err(StoreError::Compacted { requested: revision, compacted });
        }
        if let Some(pinned) = self.pinned(revision) {
            return Ok(pinned);
        }
        let _loading = self.loading_snapshot.lock().await;
        // Another request may have loaded the same snapshot in the meantime.
        if let Some(pinned) = self.pinned(revision) {
            return Ok(pinned);
        }
        let (objects, own_bytes) = self.read(store, revision).await?;
        let snapshot = Snapshot { objects, since: revision, revision };
        self.pin(&snapshot, own_bytes);
        Ok(snapshot)
    }

    /// Reads all objects at a revision from the store. Also returns the size of those that the cache does not have.
    pub(super) async fn read(
        self: &Arc<Self>,
        store: &Arc<dyn Store>,
        revision: Revision,
    ) -> Result<(ObjectMap, u64), StoreError> {
        // The store is empty at revision 0, and rejects reads at that revision.
        if revision == Revision::default() {
            return Ok((ObjectMap::default(), 0));
        }
        let cache = self.clone();
        let store = store.clone();
        let read = tokio::task::spawn_blocking(move || cache.visit(store.as_ref(), revision));
        read.await.map_err(|error| StoreError::Failed(error.to_string()))?
    }

    fn visit(&self, store: &dyn Store, revision: Revision) -> Result<(ObjectMap, u64), StoreError> {
        let present = self.snapshot(Revision::default()).objects;
        let mut objects = ObjectMap::default();
        let mut own_bytes = 0_u64;
        let range = KeyRange::prefix(keys::resource_prefix(self.resource()));
        store.visit(&range, Some(revision), &mut |row| {
            let Some((_, path)) = keys::split(row.key) else { return ControlFlow::Continue(()) };
            let same = present.get(path).filter(|object| object.revision == row.mod_revision);
            let object = same.cloned().or_else(|| {
                let object = self.parse(path, row.value, row.mod_revision)?;
                own_bytes = own_bytes.saturating_add(size_bytes(&object));
                Some(object)
            });
            if let Some(object) = object {
                objects.insert(object.path.clone(), object);
            }
            ControlFlow::Continue(())
        })?;
        Ok((objects, own_bytes))
    }
}

impl Caches {
    /// Loads the events after `after` from the store's history into the rings. One read serves all resources, and all watches
    /// that resume in the meantime: after a restart the rings are empty, and all clients reconnect at once.
    ///
    /// The read goes on if the caller gives up. Otherwise each waiting watch would start it again, and on a busy master none would finish.
    ///
    /// # Errors
    /// The store's.
    pub async fn load_events(&self, store: &Arc<dyn Store>, after: Revision) -> Result<(), StoreError> {
        let loading = self.loading_history.clone().lock_owned().await;
        let mut loaded = HashMap::new();
        for (segment, cache) in &self.catalogue().caches {
            if let Some(floor) = cache.begin_loading(after) {
                let events = LoadedEvents { cache: cache.clone(), floor, events: Vec::new(), objects: HashMap::new() };
                loaded.insert(segment.clone(), events);
            }
        }
        if loaded.is_empty() {
            return Ok(());
        }
        let store = store.clone();
        // It takes hundreds of steps, and as a task each would wait for all the clients that reconnect.
        let load = tokio::task::spawn_blocking(move || {
            let _loading = loading;
            Handle::current().block_on(load(store.as_ref(), after, loaded))
        });
        load.await.map_err(|error| StoreError::Failed(error.to_string()))?
    }
}

/// `loaded` has an empty entry for the segment of each resource that lacks events.
async fn load(store: &dyn Store, after: Revision, mut loaded: HashMap<String, LoadedEvents>) -> Result<(), StoreError> {
    let Some(last) = loaded.values().map(|events| events.floor).max() else { return Ok(()) };
    let mut watch = store.watch(after.next()).await?;
    loop {
        let batch = watch.next().await?;
        for event in batch.events.iter() {
            let Some((segment, path)) = keys::split(&event.key_value.key) else { continue };
            if let Some(events) = loaded.get_mut(segment).filter(|events| batch.revision <= events.floor) {
                events.add(path, event, batch.revision);
            }
        }
        if batch.revision >= last {
            break;
        }
    }
    for LoadedEvents { cache, events, floor, .. } in loaded.into_values() {
        cache.prepend(events, after, floor);
    }
    Ok(())
}

impl LoadedEvents {
    fn add(&mut self, path: &str, event: &Event, revision: Revision) {
        let parse = |stored: &KeyValue| self.cache.parse(path, &stored.value, stored.mod_revision);
        let previous = self.objects.remove(path).or_else(|| event.previous.as_ref().and_then(parse));
        let current = (event.kind == EventKind::Put).then(|| parse(&event.key_value)).flatten();
        if let Some(object) = &current {
            self.objects.insert(path.to_owned(), object.clone());
        }
        if previous.is_some() || current.is_some() {
            self.events.push(Arc::new(CacheEvent::new(revision, current, previous)));
        }
    }
}
