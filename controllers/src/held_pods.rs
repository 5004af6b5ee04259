//! The pods that stay on their unreachable nodes, although their tolerations have ended. The controller of zones decides that, and
//! the controller that evicts pods from tainted nodes asks.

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
