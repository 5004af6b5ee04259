//! Loads snapshots and events from the store's history when the caches no longer have them.

use std::{collections::HashMap, ops::ControlFlow, sync::Arc};

use trireme_storage::{
    model::{Event, EventKind, KeyRange, KeyValue, Revision},
    store::{Store, StoreError},
};

use super::{CachedObject, Caches, ObjectChange, ObjectMap, ResourceCache, Snapshot, budget, resource::size_bytes};
use crate::objects::keys;

/// How much memory the events of all resources may need in one load. A minute of the changes of a large cluster fits.
const LOAD_LIMIT_BYTES: usize = 128 * 1024 * 1024;

/// The events of one resource while they are loaded.
struct LoadedEvents {
    cache: Arc<ResourceCache>,
    /// The ring has all events after this revision.
    floor: Revision,
    events: Vec<Arc<ObjectChange>>,
    /// The objects after the last event.
    objects: HashMap<String, Arc<CachedObject>>,
    size_bytes: usize,
}

impl ResourceCache {
    /// All objects at a revision that the caches have reached. A snapshot that has to be read from the store is kept for the next
    /// pages.
    ///
    /// # Errors
    /// The store's: [`StoreError::Compacted`] when its history no longer holds the revision.
    pub async fn snapshot_at(self: &Arc<Self>, store: &Arc<dyn Store>, revision: Revision) -> Result<Snapshot, StoreError> {
        // As in Kubernetes, a compacted revision has expired even if no object of this resource has changed since.
        let compacted = store.compacted_revision();
        if revision < compacted {
            return Err(StoreError::Compacted { requested: revision, compacted });
        }
        let present = self.snapshot(revision);
        if present.since <= revision {
            return Ok(present);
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
        let read = trireme_system::spawn_blocking(move || cache.visit(store.as_ref(), revision));
        read.await.map_err(|error| StoreError::Failed(error.to_string()))?
    }

    fn visit(&self, store: &dyn Store, revision: Revision) -> Result<(ObjectMap, u64), StoreError> {
        let is_stale = self.is_stale();
        let present = if is_stale { ObjectMap::default() } else { self.snapshot(Revision::default()).objects };
        let mut objects = ObjectMap::default();
        let mut own_bytes = 0_u64;
        let range = KeyRange::prefix(keys::resource_prefix(self.resource()));
        store.visit(&range, Some(revision), &mut |row| {
            // The CRD has changed again, so nobody needs these objects.
            if is_stale && self.is_retired() {
                return ControlFlow::Break(());
            }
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
    /// If the events need too much memory, the resources with the largest ones are left out, and their watches get 410.
    ///
    /// The read goes on if the caller gives up. Otherwise each waiting watch would start it again, and on a busy master none
    /// would finish.
    ///
    /// # Errors
    /// The store's.
    pub async fn load_events(&self, store: &Arc<dyn Store>, after: Revision) -> Result<(), StoreError> {
        self.load_events_within(store, after, LOAD_LIMIT_BYTES).await
    }

    async fn load_events_within(&self, store: &Arc<dyn Store>, after: Revision, limit_bytes: usize) -> Result<(), StoreError> {
        let loading = self.loading_history.clone().lock_owned().await;
        let catalogue = self.catalogue();
        let mut loaded = HashMap::new();
        for (segment, cache) in &catalogue.caches {
            if let Some(floor) = cache.begin_loading(after) {
                let events =
                    LoadedEvents { cache: cache.clone(), floor, events: Vec::new(), objects: HashMap::new(), size_bytes: 0 };
                loaded.insert(segment.clone(), events);
            }
        }
        if loaded.is_empty() {
            return Ok(());
        }
        let store = store.clone();
        // It takes hundreds of steps, and as a task each would wait for all the clients that reconnect.
        let load = trireme_system::block_on_another_thread(async move {
            let _loading = loading;
            load(store.as_ref(), after, loaded, limit_bytes).await?;
            budget::enforce(&catalogue);
            Ok(())
        });
        load.await.map_err(|error| StoreError::Failed(error.to_string()))?
    }
}

/// `loaded` has an empty entry for the segment of each resource that lacks events.
async fn load(
    store: &dyn Store,
    after: Revision,
    mut loaded: HashMap<String, LoadedEvents>,
    limit_bytes: usize,
) -> Result<(), StoreError> {
    let Some(last) = loaded.values().map(|events| events.floor).max() else { return Ok(()) };
    let mut watch = store.watch(after.next()).await?;
    let mut total_bytes = 0;
    loop {
        let batch = watch.next().await?;
        for event in batch.events.iter() {
            let Some((segment, path)) = keys::split(&event.key_value.key) else { continue };
            if let Some(events) = loaded.get_mut(segment).filter(|events| batch.revision <= events.floor) {
                total_bytes += events.add(path, event, batch.revision);
            }
            while total_bytes > limit_bytes {
                total_bytes -= leave_out_largest(&mut loaded, batch.revision);
            }
        }
        if batch.revision >= last || loaded.is_empty() {
            break;
        }
    }
    for LoadedEvents { cache, events, floor, .. } in loaded.into_values() {
        cache.prepend(events, after, floor);
    }
    Ok(())
}

/// Stops loading the resource whose events up to `revision` need the most memory. Returns their size.
fn leave_out_largest(loaded: &mut HashMap<String, LoadedEvents>, revision: Revision) -> usize {
    let largest = loaded.iter().max_by_key(|(_, events)| events.size_bytes).map(|(segment, _)| segment.clone());
    let Some(events) = largest.and_then(|segment| loaded.remove(&segment)) else {
        unreachable!("the bytes over the limit belong to some resource")
    };
    tracing::info!(
        resource = events.cache.segment(),
        "the history of a resource is too large to load; its watchers must list again"
    );
    events.cache.give_up_loading(revision.min(events.floor));
    events.size_bytes
}

impl LoadedEvents {
    /// Returns how much more memory the events need.
    fn add(&mut self, path: &str, event: &Event, revision: Revision) -> usize {
        let parse = |stored: &KeyValue| self.cache.parse(path, &stored.value, stored.mod_revision);
        let mut added_bytes = 0;
        let mut previous = self.objects.remove(path);
        if previous.is_none() {
            previous = event.previous.as_ref().and_then(parse);
            added_bytes += previous.as_ref().map_or(0, |object| object.json.len());
        }
        let current = if event.kind == EventKind::Put { parse(&event.key_value) } else { None };
        if let Some(object) = &current {
            self.objects.insert(path.to_owned(), object.clone());
        }
        if previous.is_some() || current.is_some() {
            let event = ObjectChange::new(revision, current, previous);
            added_bytes += event.size_bytes();
            self.events.push(Arc::new(event));
        }
        self.size_bytes += added_bytes;
        added_bytes
    }
}

#[cfg(test)]
mod tests {
    use futures::FutureExt;
    use trireme_kinds::builtin;
    use trireme_storage::{
        local::LocalStore,
        model::{Operation, Transaction},
    };

    use super::*;
    use crate::objects::cache::Filter;

    #[tokio::test]
    async fn a_load_leaves_out_the_largest_kinds_when_it_exceeds_its_limit() {
        let store: Arc<dyn Store> = Arc::new(LocalStore::in_memory().unwrap());
        // Each kind fits into the limit alone.
        let sizes_by_kind = [("core/secrets", 10), ("core/configmaps", 8000), ("core/pods", 4000)];
        for (segment, size_bytes) in sizes_by_kind.repeat(10) {
            let object = format!(r#"{{"metadata":{{}},"padding":"{}"}}"#, "x".repeat(size_bytes));
            let put = Operation::put(format!("/registry/{segment}/n/a"), object);
            store.transact(Transaction { success: vec![put], ..Transaction::default() }).await.unwrap();
        }
        let caches = Caches::new(builtin::served(&Default::default(), &Default::default()), 1000, Vec::new());
        let catalogue = caches.catalogue();
        let kinds = sizes_by_kind.map(|(segment, _)| catalogue.cache_of_segment(segment).unwrap());
        for cache in kinds {
            cache.replace(cache.read(&store, store.revision()).await.unwrap().0, store.revision());
        }
        caches.load_events_within(&store, Revision(0), 100_000).await.unwrap();
        let missed_events = |cache: &Arc<ResourceCache>| {
            let mut watch = cache.subscribe(Filter::default(), Revision(0)).ok()?;
            Some(std::iter::from_fn(|| watch.next().now_or_never()?).count())
        };
        assert_eq!(kinds.map(missed_events), [Some(10), None, Some(10)]);
        assert_eq!(kinds[1].begin_loading(Revision(0)), None, "the next watch must not read the same history again");
    }
}
