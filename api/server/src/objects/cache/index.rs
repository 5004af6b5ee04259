//! Finds the watchers that an event may concern, without asking all of them.

use std::{collections::HashMap, sync::Arc};

use super::{ObjectChange, bucket::Bucket, watcher::Watcher};

/// The watchers of one resource by bucket.
#[derive(Default)]
pub struct WatcherIndex {
    buckets: HashMap<Bucket, HashMap<u64, Arc<Watcher>>>,
    count: usize,
}

impl WatcherIndex {
    pub fn insert(&mut self, watcher: Arc<Watcher>) {
        self.buckets.entry(watcher.bucket.clone()).or_default().insert(watcher.id, watcher);
        self.count += 1;
    }

    /// Returns whether the watcher was still registered.
    pub fn remove(&mut self, Watcher { bucket, id, .. }: &Watcher) -> bool {
        let Some(watchers) = self.buckets.get_mut(bucket) else { return false };
        let was_registered = watchers.remove(id).is_some();
        self.count -= usize::from(was_registered);
        if watchers.is_empty() {
            self.buckets.remove(bucket);
        }
        was_registered
    }

    pub fn len(&self) -> usize {
        self.count
    }

    /// Calls `deliver` once for each watcher that the events may concern. Removes those for which it returns false.
    pub fn for_each_candidate(&mut self, events: &[Arc<ObjectChange>], mut deliver: impl FnMut(&Watcher) -> bool) {
        if self.buckets.is_empty() {
            return;
        }
        let mut visited = vec![Bucket::All];
        for object in events.iter().flat_map(|event| [&event.current, &event.previous]).flatten() {
            visited.push(Bucket::Object(object.path.to_string()));
            if let Some(namespace) = object.namespace() {
                visited.push(Bucket::Namespace(namespace.to_owned()));
            }
            if let Some(node) = object.node() {
                visited.push(Bucket::Node(node.to_owned()));
            }
        }
        visited.sort_unstable();
        visited.dedup();
        for bucket in &visited {
            if let Some(watchers) = self.buckets.get_mut(bucket) {
                self.count -= watchers.extract_if(|_, watcher| !deliver(watcher)).count();
                if watchers.is_empty() {
                    self.buckets.remove(bucket);
                }
            }
        }
    }

    /// Removes and returns all watchers.
    pub fn drain(&mut self) -> Vec<Arc<Watcher>> {
        self.count = 0;
        self.buckets.drain().flat_map(|(_, watchers)| watchers.into_values()).collect()
    }
}
