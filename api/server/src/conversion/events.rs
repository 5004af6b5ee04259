//! Converts the events of a watch, a batch at a time.

use std::sync::Arc;

use trireme_kinds::{registry::Resource, status::Status};

use super::converter::{Conversions, Converter};
use crate::objects::cache::{Filter, ObjectChange, WatchEvent};

/// The changes that a watch has received from the cache, but has not converted or compared with its selectors yet.
pub struct UnconvertedEvents {
    resource: Arc<Resource>,
    filter: Arc<Filter>,
    changes: Vec<ObjectChange>,
    size_bytes: usize,
}

impl UnconvertedEvents {
    /// `None` for a kind without a webhook.
    pub fn new(resource: &Arc<Resource>, filter: Filter) -> Option<Self> {
        resource.behaviour.conversion_webhook()?;
        Some(Self { resource: resource.clone(), filter: Arc::new(filter), changes: Vec::new(), size_bytes: 0 })
    }

    pub fn size_bytes(&self) -> usize {
        self.size_bytes
    }

    pub fn push(&mut self, change: &ObjectChange) {
        self.size_bytes += change.size_bytes();
        self.changes.push(ObjectChange::new(change.revision, change.current.clone(), change.previous.clone()));
    }

    /// Takes all changes, and returns the watcher's events for them in the same order.
    pub async fn convert(&mut self, conversions: Arc<Conversions>) -> Result<Vec<WatchEvent>, Status> {
        let resource = self.resource.clone();
        let filter = self.filter.clone();
        let mut changes = std::mem::take(&mut self.changes);
        self.size_bytes = 0;
        // A watch is only polled while its client reads. Others may wait for the same conversions, so these get their own task.
        let task = tokio::spawn(async move {
            let objects = changes.iter_mut().flat_map(|change| [&mut change.previous, &mut change.current]).flatten().collect();
            Converter::for_resource(&conversions, &resource).ok_or_else(Status::unknown_path)?.replace(objects).await?;
            let select =
                |change: ObjectChange| Some(WatchEvent { kind: change.event_type_for(&filter)?, change: Arc::new(change) });
            Ok(changes.into_iter().filter_map(select).collect())
        });
        task.await.map_err(|error| Status::internal(error.to_string()))?
    }
}
