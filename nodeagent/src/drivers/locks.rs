//! One lock for each volume, claim or resource, so that work on one never waits for work on another.

use std::{
    collections::HashMap,
    sync::{Arc, Weak},
};

use tokio::sync::{Mutex, OwnedMutexGuard};

#[derive(Default)]
pub struct NamedLocks(parking_lot::Mutex<Table>);

#[derive(Default)]
struct Table {
    locks: HashMap<String, Weak<Mutex<()>>>,
    /// The unused locks are removed when there are more than this: twice as many as the last removal has left.
    max_locks: usize,
}

impl NamedLocks {
    pub async fn lock(&self, name: &str) -> OwnedMutexGuard<()> {
        self.find(name).lock_owned().await
    }

    fn find(&self, name: &str) -> Arc<Mutex<()>> {
        let mut table = self.0.lock();
        if table.locks.len() > table.max_locks {
            table.locks.retain(|_, lock| lock.strong_count() > 0);
            table.locks.shrink_to_fit();
            table.max_locks = 2 * table.locks.len();
        }
        let lock = table.locks.get(name).and_then(Weak::upgrade).unwrap_or_default();
        table.locks.insert(name.to_owned(), Arc::downgrade(&lock));
        lock
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_unused_locks_are_forgotten() {
        let locks = NamedLocks::default();
        let used = locks.find("used");
        for number in 0..100 {
            drop(locks.find(&format!("unused-{number}")));
        }
        assert!(Arc::ptr_eq(&used, &locks.find("used")));
        assert!(locks.0.lock().locks.len() <= 3);
    }
}
