//! The pods of each node.

use std::{
    collections::{BTreeSet, HashMap},
    sync::Arc,
};

use parking_lot::Mutex;
use trireme_controlloop::{Change, Informer, ObjectKey};
use trireme_placement::pod_summary::PodSummary;

/// The node the pod is bound to.
pub fn node_of(pod: &PodSummary) -> Option<&str> {
    pod.spec.as_ref()?.node_name.as_deref().filter(|name| !name.is_empty())
}

/// The pods of the cache, by node.
pub struct PodIndex {
    pods: Arc<Informer<PodSummary>>,
    by_node: Mutex<HashMap<String, BTreeSet<ObjectKey>>>,
}

impl PodIndex {
    /// Creates an index that follows the informer.
    pub fn follow(pods: Arc<Informer<PodSummary>>) -> Arc<Self> {
        let index = Arc::new(PodIndex { pods: pods.clone(), by_node: Mutex::default() });
        let listener = Arc::downgrade(&index);
        pods.on_change(move |change| {
            if let Some(index) = listener.upgrade() {
                index.change(change);
            }
        });
        index
    }

    fn change(&self, change: &Change<PodSummary>) {
        let mut by_node = self.by_node.lock();
        let (before, after) = match change {
            Change::Added(pod) => (None, Some(pod)),
            Change::Updated { old, new } => (Some(old), Some(new)),
            Change::Deleted(pod) => (Some(pod), None),
        };
        if let Some(pod) = before
            && let Some(node) = node_of(pod)
            && let Some(keys) = by_node.get_mut(node)
        {
            keys.remove(&ObjectKey::of(&**pod));
            if keys.is_empty() {
                by_node.remove(node);
            }
        }
        if let Some(pod) = after
            && let Some(node) = node_of(pod)
        {
            by_node.entry(node.to_owned()).or_default().insert(ObjectKey::of(&**pod));
        }
    }

    /// The keys of the pods bound to the node.
    pub fn keys(&self, node: &str) -> Vec<ObjectKey> {
        self.by_node.lock().get(node).into_iter().flatten().cloned().collect()
    }

    /// The pods bound to the node.
    pub fn pods(&self, node: &str) -> Vec<Arc<PodSummary>> {
        self.keys(node).iter().filter_map(|key| self.pods.get(key)).collect()
    }
}
