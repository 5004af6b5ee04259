//! The pods that stay on their unreachable nodes, although their tolerations have ended, and those that are about to be replaced.
//! The controller of zones decides that, and the controllers of the nodes' life cycle ask.

use std::{collections::HashSet, sync::Arc};

use parking_lot::Mutex;

#[derive(Debug)]
pub enum Held {
    All,
    /// By their UIDs.
    Only(HashSet<String>),
}

/// Clones share their content.
#[derive(Clone, Debug)]
pub struct HeldPods(Arc<Mutex<Held>>);

impl Default for HeldPods {
    fn default() -> Self {
        HeldPods(Arc::new(Mutex::new(Held::Only(HashSet::new()))))
    }
}

impl HeldPods {
    pub fn set(&self, held: Held) {
        *self.0.lock() = held;
    }

    pub fn contains(&self, uid: &str) -> bool {
        match &*self.0.lock() {
            Held::All => true,
            Held::Only(uids) => uids.contains(uid),
        }
    }
}

/// The UIDs of the pods whose replacement also marks them as not ready. Clones share their content.
#[derive(Clone, Debug, Default)]
pub struct LeavingPods(Arc<Mutex<HashSet<String>>>);

impl LeavingPods {
    pub fn set(&self, uids: HashSet<String>) {
        *self.0.lock() = uids;
    }

    pub fn contains(&self, uid: &str) -> bool {
        self.0.lock().contains(uid)
    }
}
