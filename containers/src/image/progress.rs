//! How far the pull of an image is.

use std::sync::{
    Arc,
    atomic::{AtomicU64, Ordering},
};

use parking_lot::Mutex;

use crate::runtime::PullProgress;

/// Shared by all pulls of one reference in this process.
#[derive(Default)]
pub(super) struct ProgressTracker {
    /// Held by the pull that runs. The others then find its layers.
    pub pull_lock: tokio::sync::Mutex<()>,
    layers: Mutex<Vec<Arc<LayerProgress>>>,
}

pub(super) struct LayerProgress {
    done_bytes: AtomicU64,
    total_bytes: u64,
}

impl ProgressTracker {
    /// Starts to count the download of layers with these sizes.
    pub fn start(&self, sizes: impl Iterator<Item = u64>) -> Vec<Arc<LayerProgress>> {
        let layers: Vec<_> =
            sizes.map(|total_bytes| Arc::new(LayerProgress { done_bytes: AtomicU64::new(0), total_bytes })).collect();
        self.layers.lock().clone_from(&layers);
        layers
    }

    /// `None` until the sizes are known.
    pub fn get(&self) -> Option<PullProgress> {
        let layers = self.layers.lock();
        let done_bytes = layers.iter().map(|layer| layer.done_bytes.load(Ordering::Relaxed)).fold(0, u64::saturating_add);
        let total_bytes = layers.iter().map(|layer| layer.total_bytes).fold(0, u64::saturating_add);
        (!layers.is_empty()).then_some(PullProgress { done_bytes, total_bytes })
    }
}

impl LayerProgress {
    pub fn set(&self, done_bytes: u64) {
        self.done_bytes.store(done_bytes.min(self.total_bytes), Ordering::Relaxed);
    }
}
