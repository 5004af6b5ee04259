//! The task that feeds the caches from one watch of the whole store.

use std::{
    collections::{BTreeMap, BTreeSet},
    convert::Infallible,
    sync::{Arc, atomic::Ordering},
    time::Duration,
};

use tokio::{sync::watch::Sender, task::JoinSet};
use tokio_util::sync::CancellationToken;
use trireme_storage::{
    model::{Event, EventBatch, EventKind, Revision},
    store::{Store, StoreError},
};

use super::{
    CRDS, Caches, ObjectMap, ResourceCache, budget, observer,
    resource::{PathChange, size_bytes},
};
use crate::{
    limits::work_pool::{HEAVY_BYTES, run_blocking},
    objects::keys,
};

const RETRY_DELAY: Duration = Duration::from_millis(200);
/// Each attempt reads most of the store, and an administrator has to act first.
const STALLED_RETRY_DELAY: Duration = Duration::from_secs(1);
/// Reading one event from history takes about as long as finding this many objects unchanged in a new fill.
const OBJECTS_PER_EVENT: u64 = 10;
const MIN_SKIPPED_REVISIONS: u64 = 10_000;
/// How long the watchers of a changed or deleted CRD can still read the events that they have not received yet.
const RETIRED_EVENTS_LIFETIME: Duration = Duration::from_secs(5);

/// The tasks that read the objects of changed CRDs again.
type Refreshes = JoinSet<Result<(), StoreError>>;

/// Why the feeder has stopped following the store. It never stops without a reason.
#[derive(Debug)]
enum FeedError {
    /// The caches of a master that has just started are so far behind its store that filling them again is faster.
    FarBehind,
    Store(StoreError),
}

impl From<StoreError> for FeedError {
    fn from(error: StoreError) -> Self {
        Self::Store(error)
    }
}

impl Caches {
    /// Fills the caches and applies every change of the store to them until `shutdown` is cancelled. Retries after errors of the
    /// store. Sets `is_stalled` while a value cannot be read.
    pub async fn run(&self, store: Arc<dyn Store>, is_stalled: &Sender<bool>, shutdown: CancellationToken) {
        loop {
            let Err(error) = tokio::select! {
                () = shutdown.cancelled() => return,
                fed = self.feed(&store, is_stalled) => fed,
                never = budget::expire_events(|| (self.catalogue(), self.applied())) => match never {},
            };
            match error {
                FeedError::FarBehind => tracing::info!("the watch cache is far behind the store; refilling it"),
                FeedError::Store(StoreError::Diverged(_)) => {
                    tracing::error!("the store stopped serving; clearing the watch cache");
                    self.clear();
                    return;
                }
                FeedError::Store(StoreError::Compacted { .. }) => {
                    tracing::info!("the store compacted events that the watch cache has not seen; refilling the cache");
                }
                FeedError::Store(StoreError::Failed(error)) => {
                    if !is_stalled.send_replace(true) {
                        tracing::error!(error, "failed to read the store; not serving objects until that works again");
                        self.freeze();
                    }
                }
                FeedError::Store(error) => tracing::warn!(%error, "failed to watch the store; refilling the watch cache"),
            }
            let delay = if *is_stalled.borrow() { STALLED_RETRY_DELAY } else { RETRY_DELAY };
            tokio::select! {
                () = shutdown.cancelled() => return,
                () = tokio::time::sleep(delay) => {}
            }
        }
    }

    /// Fills the caches, then applies the events of the store until that fails or the caches are too far behind.
    async fn feed(&self, store: &Arc<dyn Store>, is_stalled: &Sender<bool>) -> Result<Infallible, FeedError> {
        let at = store.revision();
        self.fill(store, at).await?;
        let objects: usize = self.catalogue().caches().map(|cache| cache.object_count()).sum();
        let lag_limit = (objects as u64 / OBJECTS_PER_EVENT).max(MIN_SKIPPED_REVISIONS);
        let mut watch = store.watch(at.next()).await?;
        // The caches may only be used once they hold everything that the store held when the watch started.
        let target = store.revision();
        let mut refreshes = Refreshes::new();
        let mut unchecked_bytes = 0;
        loop {
            if !self.is_filled() && self.applied() >= target {
                is_stalled.send_replace(false);
                self.filled.send_replace(true);
            }
            // This happens only at start-up, because filling the caches again makes every watcher list again.
            if !self.has_caught_up.load(Ordering::Relaxed) && store.revision().0 > self.applied().0 + lag_limit {
                return Err(FeedError::FarBehind);
            }
            let batch = tokio::select! {
                biased;
                error = first_error(&mut refreshes) => return Err(error.into()),
                batch = watch.next() => batch?,
            };
            unchecked_bytes += self.apply(store, batch, &mut refreshes).await?;
            if unchecked_bytes > budget::CHECK_INTERVAL_BYTES {
                budget::enforce(&self.catalogue());
                unchecked_bytes = 0;
            }
        }
    }

    /// Ends every watch, so that clients move to other masters. The objects stay, because none of them was deleted.
    fn freeze(&self) {
        self.filled.send_replace(false);
        for cache in self.catalogue().caches() {
            cache.drop_history(self.applied());
        }
    }

    /// Removes all objects and ends every watch, because the data may be wrong.
    fn clear(&self) {
        self.filled.send_replace(false);
        for cache in self.catalogue().caches() {
            cache.replace(ObjectMap::default(), self.applied());
        }
    }

    async fn fill(&self, store: &Arc<dyn Store>, at: Revision) -> Result<(), StoreError> {
        let catalogue = self.catalogue();
        let mut filled = Vec::new();
        for cache in catalogue.caches() {
            filled.push((cache, cache.read(store, at).await?.0));
        }
        if let Some((_, crds)) = filled.iter().find(|(cache, _)| cache.segment() == CRDS) {
            let removed = catalogue.crds.keys().filter(|name| !crds.contains_key(name.as_str()));
            let present = crds.iter().map(|(name, object)| (name.to_string(), Some(object.clone())));
            self.apply_crd_changes(store, removed.map(|name| (name.clone(), None)).chain(present).collect(), at, None).await?;
        }
        for (cache, objects) in filled {
            cache.replace(objects, at);
        }
        observer::fill_all(&self.observers, &self.catalogue(), at).await;
        self.applied.set(at);
        Ok(())
    }

    /// Returns the size of the new objects.
    async fn apply(&self, store: &Arc<dyn Store>, batch: EventBatch, refreshes: &mut Refreshes) -> Result<u64, StoreError> {
        let revision = batch.revision;
        let catalogue = self.catalogue();
        let stored_bytes: usize = batch.events.iter().map(|event| event.key_value.value.len()).sum();
        let changes = if stored_bytes > HEAVY_BYTES {
            let catalogue = catalogue.clone();
            run_blocking(move || changes(&catalogue.caches, &batch)).await
        } else {
            changes(&catalogue.caches, &batch)
        };
        // First, so that a client that sees a CRD become established finds its kind served.
        if let Some(crds) = changes.get(CRDS) {
            self.apply_crd_changes(store, crds.clone(), revision, Some(refreshes)).await?;
        }
        observer::apply_to_all(&self.observers, &changes, revision).await;
        let new_bytes = changes.values().flatten().filter_map(|(_, object)| object.as_deref()).map(size_bytes).sum();
        for (segment, changes) in changes {
            if let Some(cache) = catalogue.caches.get(&segment) {
                cache.apply(revision, changes);
            }
        }
        self.applied.set(revision);
        Ok(new_bytes)
    }

    /// Replaces the catalogue after changes of CRDs at a revision. With `refreshes`, the objects of a changed kind
    /// are read in the background. That requires caches which are complete up to the previous revision.
    async fn apply_crd_changes(
        &self,
        store: &Arc<dyn Store>,
        changes: Vec<PathChange>,
        at: Revision,
        mut refreshes: Option<&mut Refreshes>,
    ) -> Result<(), StoreError> {
        let before = self.catalogue();
        let base = self.catalogue();
        let names: BTreeSet<String> = changes.iter().map(|(name, _)| name.clone()).collect();
        let build_catalogue = move || base.changed(changes.iter().map(|(name, object)| (name.as_str(), object.as_deref())));
        let after = Arc::new(run_blocking(build_catalogue).await);
        for cache in names.iter().filter_map(|name| after.cache_not_in(&before, name)).collect::<Vec<_>>() {
            match (before.cache_of_segment(cache.segment()), &mut refreshes) {
                (Some(previous), Some(refreshes)) => {
                    cache.begin_refresh(previous, at);
                    refreshes.spawn(refresh(cache.clone(), store.clone(), at));
                }
                _ => cache.replace(cache.read(store, at).await?.0, at),
            }
        }
        self.catalogue.send_replace(after.clone());
        for cache in names.iter().filter_map(|name| before.cache_not_in(&after, name)) {
            let has_unread_events = cache.retire(self.applied());
            if has_unread_events {
                let cache = cache.clone();
                tokio::spawn(async move {
                    tokio::time::sleep(RETIRED_EVENTS_LIFETIME).await;
                    drop(cache);
                });
            }
        }
        Ok(())
    }
}

/// Reads the objects of a stale cache again.
async fn refresh(cache: Arc<ResourceCache>, store: Arc<dyn Store>, at: Revision) -> Result<(), StoreError> {
    let (objects, _) = cache.read(&store, at).await?;
    // The read of a retired cache stops early.
    if !cache.is_retired() {
        run_blocking(move || cache.finish_refresh(objects)).await;
    }
    Ok(())
}

/// Waits until a refresh fails. Safe to cancel.
async fn first_error(refreshes: &mut Refreshes) -> StoreError {
    while let Some(ended) = refreshes.join_next().await {
        match ended {
            Ok(Ok(())) => {}
            Ok(Err(error)) => return error,
            Err(panic) => return StoreError::Failed(panic.to_string()),
        }
    }
    std::future::pending().await
}

/// The paths and new objects of a batch, by resource.
fn changes(caches: &imbl::HashMap<String, Arc<ResourceCache>>, batch: &EventBatch) -> BTreeMap<String, Vec<PathChange>> {
    let mut changes: BTreeMap<String, Vec<PathChange>> = BTreeMap::new();
    for event in batch.events.iter() {
        if let Some((segment, change)) = change(caches, event, batch.revision) {
            changes.entry(segment.to_owned()).or_default().push(change);
        }
    }
    changes
}

/// The resource of an event and the change in it; `None` for a key outside of the cached resources.
fn change<'a>(
    caches: &imbl::HashMap<String, Arc<ResourceCache>>,
    event: &'a Event,
    revision: Revision,
) -> Option<(&'a str, PathChange)> {
    let (segment, path) = keys::split(&event.key_value.key)?;
    let object = match event.kind {
        EventKind::Delete => None,
        // A value that is no object still replaces the old object, so it counts as a deletion.
        EventKind::Put => caches.get(segment)?.parse(path, &event.key_value.value, revision),
    };
    Some((segment, (path.to_owned(), object)))
}

#[cfg(test)]
mod tests {
    use futures::FutureExt;
    use trireme_storage::{
        local::LocalStore,
        model::{Operation, Transaction},
    };

    use super::*;
    use crate::objects::read_barrier::ReadBarrier;

    #[tokio::test]
    async fn only_caches_that_have_never_caught_up_skip_a_long_backlog() {
        for has_caught_up in [false, true] {
            let store: Arc<dyn Store> = Arc::new(LocalStore::in_memory().unwrap());
            let caches = Caches::new(Vec::new(), 10, Vec::new());
            let is_stalled = Sender::new(false);
            let writing = async {
                caches.wait_for(Revision(0)).await.unwrap();
                if has_caught_up {
                    caches.read_barrier(&ReadBarrier::new(store.clone())).await.unwrap();
                }
                for _ in 0..MIN_SKIPPED_REVISIONS + 2 {
                    let put = Transaction { success: vec![Operation::put("key", "value")], ..Transaction::default() };
                    store.transact(put).now_or_never().unwrap().unwrap();
                }
                caches.applied.reached(store.revision()).await;
            };
            let has_skipped = tokio::select! {
                fed = caches.feed(&store, &is_stalled) => {
                    assert!(matches!(fed, Err(FeedError::FarBehind)), "{fed:?}");
                    true
                }
                () = writing => false,
            };
            assert_eq!(has_skipped, !has_caught_up);
        }
    }
}
