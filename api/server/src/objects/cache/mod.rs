//! The watch cache: for each resource an ordered map of its current objects and a ring of recent events. One watch of the store
//! feeds all of them.
//!
//! Invariant: a watcher gets every change that its filter selects exactly once, in the order of revisions, or its stream ends.
//!
//! | State | Cause | The objects | Running watches |
//! | --- | --- | --- | --- |
//! | filled | The feeder has caught up with the store. | are served | continue |
//! | filled again | The feeder's watch of the store has failed. | are replaced | end with 410 |
//! | frozen | A stored value cannot be read, which also sets `is_stalled`. | stay, but are not served | end with 410 |
//! | cleared | The store has diverged from the other masters. | are removed | end with 410 |
//! | retired | The CRD has changed or was deleted, so this cache is replaced. | stay | end without an error |
//! | stale | This cache replaces a retired one, and is reading its objects again. | are not served yet | wait to start |

mod applied;
mod bucket;
mod budget;
mod by_node;
mod catalogue;
mod event;
mod feeder;
mod filter;
mod history;
mod index;
mod node_changes;
mod object;
mod observer;
mod pinned_snapshots;
mod resource;
mod snapshot;
mod subscription;
mod texts;
mod watcher;

use std::{
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    time::Duration,
};

pub use catalogue::{CRDS, Catalogue};
pub use event::{Delivery, EventType, ObjectChange, WatchEvent};
pub use filter::Filter;
pub use object::{CachedObject, ObjectMap, ObjectReader};
pub use observer::{ChangeObserver, ObservedChange};
pub use resource::{ResourceCache, SubscribeError};
pub use snapshot::Snapshot;
pub use subscription::{Subscription, TryNext};
use tokio::sync::{Mutex, watch};
use trireme_kinds::registry::{Resource, Versions};
use trireme_storage::{model::Revision, store::StoreError};

use self::applied::Applied;
use super::read_barrier::ReadBarrier;
use crate::fairness::give_up_seat_if_slow;

/// How long a request waits until this server has a revision that the client has seen on another one.
const CATCH_UP_TIMEOUT: Duration = Duration::from_secs(3);

/// The caches of all resources.
pub struct Caches {
    /// Written by the feeder.
    catalogue: watch::Sender<Arc<Catalogue>>,
    /// The caches and the watchers have every change up to this revision. Written by the feeder.
    applied: Applied,
    /// Whether the caches are complete and may be served. Written by the feeder.
    filled: watch::Sender<bool>,
    /// Whether a read barrier has succeeded since the start.
    has_caught_up: AtomicBool,
    /// Locked while events are loaded from the store's history.
    loading_history: Arc<Mutex<()>>,
    observers: Vec<Arc<dyn ChangeObserver>>,
}

/// The cache did not reach a revision in time.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct CacheBehind {
    pub requested: Revision,
    pub current: Revision,
}

impl Caches {
    /// Empty caches for the built-in kinds. Each keeps up to `ring_capacity` events.
    pub fn new(builtin: Vec<Versions>, ring_capacity: usize, observers: Vec<Arc<dyn ChangeObserver>>) -> Self {
        Self {
            catalogue: watch::Sender::new(Arc::new(Catalogue::new(builtin, ring_capacity))),
            applied: Applied::default(),
            filled: watch::Sender::new(false),
            has_caught_up: AtomicBool::new(false),
            loading_history: Arc::default(),
            observers,
        }
    }

    pub fn catalogue(&self) -> Arc<Catalogue> {
        self.catalogue.borrow().clone()
    }

    /// The cache of a resource; `None` if it is not stored, or no longer defined.
    pub fn get(&self, resource: &Resource) -> Option<Arc<ResourceCache>> {
        self.catalogue.borrow().cache(resource).cloned()
    }

    /// As [`Caches::get`], but waits while the objects of a changed CRD are read again.
    pub async fn get_refreshed(&self, resource: &Resource) -> Option<Arc<ResourceCache>> {
        loop {
            let cache = self.get(resource)?;
            if !cache.is_stale() {
                return Some(cache);
            }
            Box::pin(give_up_seat_if_slow(cache.wait_for_refresh())).await;
        }
    }

    /// The revision up to which the caches are complete.
    pub fn applied(&self) -> Revision {
        self.applied.get()
    }

    pub fn is_filled(&self) -> bool {
        *self.filled.borrow()
    }

    /// Returns when the caches can no longer follow the store. Streams must end then, so that their clients move to other
    /// masters.
    pub fn frozen(&self) -> impl Future<Output = ()> + use<> {
        let mut filled = self.filled.subscribe();
        async move { _ = filled.wait_for(|filled| !filled).await }
    }

    /// Waits until the caches hold everything up to `revision`.
    ///
    /// # Errors
    /// When that takes longer than a few seconds.
    pub async fn wait_for(&self, revision: Revision) -> Result<(), CacheBehind> {
        if self.is_filled() && self.applied() >= revision {
            return Ok(());
        }
        let mut filled = self.filled.subscribe();
        let reached = async {
            // `wait_for` fails only when the sender is dropped, and `self` owns it.
            let _ = filled.wait_for(|filled| *filled).await.map(drop);
            self.applied.reached(revision).await;
        };
        tokio::time::timeout(CATCH_UP_TIMEOUT, reached)
            .await
            .map_err(|_| CacheBehind { requested: revision, current: self.applied() })
    }

    /// Waits until the caches hold every write that any master had acknowledged before the call.
    ///
    /// # Errors
    /// When the store cannot confirm its revision, or the caches do not reach it in time.
    pub async fn read_barrier(&self, barrier: &Arc<ReadBarrier>) -> Result<Revision, StoreError> {
        let revision = barrier.wait().await?;
        self.wait_for(revision).await.map_err(|behind| {
            StoreError::Unavailable(format!("the watch cache is at revision {} of {}", behind.current, behind.requested))
        })?;
        self.has_caught_up.store(true, Ordering::Relaxed);
        Ok(revision)
    }
}
