//! The receiving end of a watch.

use std::sync::{Arc, Weak};

use super::{
    Delivery, ResourceCache,
    watcher::{Watcher, WatcherEnd},
};

/// What [`Subscription::try_next`] finds.
#[derive(Clone, Debug)]
pub enum TryNext {
    Delivery(Delivery),
    /// Everything up to now has been delivered.
    Empty,
    /// The watcher was too slow, or its cache was replaced. It misses everything after its last delivery.
    Disconnected,
}

/// A running watch of one resource. Dropping it ends the watch.
pub struct Subscription {
    /// A client that does not read must not keep a replaced cache in memory.
    pub(super) cache: Weak<ResourceCache>,
    pub(super) watcher: Arc<Watcher>,
}

impl Subscription {
    /// The next delivery; `None` when the watcher is disconnected. Safe to cancel.
    pub async fn next(&mut self) -> Option<Delivery> {
        // A watcher that is far behind must let other tasks run.
        tokio::task::coop::consume_budget().await;
        loop {
            match self.try_next() {
                TryNext::Delivery(delivery) => return Some(delivery),
                TryNext::Disconnected => return None,
                TryNext::Empty => self.watcher.changed.notified().await,
            }
        }
    }

    /// The next delivery, without waiting for one.
    pub fn try_next(&mut self) -> TryNext {
        loop {
            let mut position = self.watcher.position.lock();
            match (&position.unread, position.end) {
                (Some(_), _) => drop(position),
                (None, None) => return TryNext::Empty,
                (None, Some(WatcherEnd::Disconnected)) => return TryNext::Disconnected,
                (None, Some(WatcherEnd::Expired)) => {
                    position.end = Some(WatcherEnd::Disconnected);
                    return TryNext::Delivery(Delivery::Expired);
                }
            }
            let Some(cache) = self.cache.upgrade() else { return TryNext::Disconnected };
            if let Some(delivery) = cache.read_next(&self.watcher) {
                return TryNext::Delivery(delivery);
            }
        }
    }
}

impl Drop for Subscription {
    fn drop(&mut self) {
        if let Some(cache) = self.cache.upgrade() {
            cache.unsubscribe(&self.watcher);
        }
    }
}
