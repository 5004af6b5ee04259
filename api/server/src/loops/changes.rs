//! Wakes a control loop when the objects of a kind change.

use std::sync::Arc;

use trireme_storage::model::Revision;

use crate::objects::cache::{Filter, ObjectMap, ResourceCache, Subscription, TryNext};

/// For a built-in kind, whose cache is never replaced.
pub struct Changes {
    cache: Arc<ResourceCache>,
    filter: Filter,
    subscription: Option<Subscription>,
}

impl Changes {
    pub fn all(cache: Arc<ResourceCache>) -> Self {
        Self::selected(cache, Filter::default())
    }

    /// Only changes of the selected objects end a wait.
    pub fn selected(cache: Arc<ResourceCache>, filter: Filter) -> Self {
        Self { cache, filter, subscription: None }
    }

    /// Returns when anything may have changed since the last call, and at once at the first call. Safe to cancel.
    pub async fn wait(&mut self) {
        if let Some(subscription) = &mut self.subscription
            && subscription.next().await.is_some()
        {
            while let TryNext::Delivery(_) = subscription.try_next() {}
        } else {
            self.subscription = Some(self.cache.snapshot_and_subscribe(self.filter.clone(), Revision::default()).1);
        }
    }

    pub fn objects(&self) -> ObjectMap {
        self.cache.snapshot(Revision::default()).objects
    }
}
