//! The pods that the zone policy exempts from what Kubernetes does to the pods of an unreachable node. The controller of zones
//! decides that, and the controllers of the nodes' life cycle ask.

use std::{collections::HashSet, sync::Arc};

use parking_lot::Mutex;

#[derive(Debug, Default)]
pub struct Held {
    /// No pod is evicted.
    pub keeps_all: bool,
    /// The UIDs of the pods that are not evicted, although their tolerations have ended.
    pub kept: HashSet<String>,
    /// The UIDs of the pods that stay ready, although the grace period of their node has ended.
    pub kept_ready: HashSet<String>,
}

/// Clones share their content.
#[derive(Clone, Debug, Default)]
pub struct HeldPods(Arc<Mutex<Held>>);

impl HeldPods {
    pub fn set(&self, held: Held) {
        *self.0.lock() = held;
    }

    pub fn is_kept(&self, uid: &str) -> bool {
        let held = self.0.lock();
        held.keeps_all || held.kept.contains(uid)
    }

    pub fn is_kept_ready(&self, uid: &str) -> bool {
        self.0.lock().kept_ready.contains(uid)
    }
}
