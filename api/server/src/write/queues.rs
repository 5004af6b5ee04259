//! Queues for writers of the same object. Writers that only compete can lose one race after another.

use std::hash::{DefaultHasher, Hash, Hasher};

use tokio::sync::{Mutex, MutexGuard};

/// Objects that share a queue wait for each other. That costs time, but is never wrong.
const QUEUES: u64 = 256;

/// The queues of this server's writers.
pub struct WriteQueues {
    queues: Vec<Mutex<()>>,
}

impl Default for WriteQueues {
    fn default() -> Self {
        Self { queues: (0..QUEUES).map(|_| Mutex::default()).collect() }
    }
}

impl WriteQueues {
    /// Waits until all earlier writers of the object with this key are done. Dropping the guard lets the next one write.
    pub async fn wait(&self, key: &str) -> MutexGuard<'_, ()> {
        self.queue(key).lock().await
    }

    /// The same if there are no earlier writers.
    pub fn try_take(&self, key: &str) -> Option<MutexGuard<'_, ()>> {
        self.queue(key).try_lock().ok()
    }

    fn queue(&self, key: &str) -> &Mutex<()> {
        let mut hasher = DefaultHasher::new();
        key.hash(&mut hasher);
        let queue = usize::try_from(hasher.finish() % QUEUES).unwrap_or(0);
        &self.queues[queue]
    }
}
