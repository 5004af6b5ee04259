//! A queue of limited length for work that callers can cause before flow control knows them.

use std::{sync::Arc, time::Duration};

use tokio::{
    sync::{OwnedSemaphorePermit, Semaphore},
    time::timeout,
};

const WAITING_LIMIT: usize = 256;
const WAIT_TIMEOUT: Duration = Duration::from_secs(10);

pub struct BoundedQueue {
    waiting: Semaphore,
    running: Arc<Semaphore>,
}

impl BoundedQueue {
    pub fn new(running_limit: usize) -> Self {
        Self { waiting: Semaphore::new(WAITING_LIMIT), running: Arc::new(Semaphore::new(running_limit)) }
    }

    /// The permission to run, until it is dropped. `None` if the queue is full or too slow.
    pub async fn enter(&self) -> Option<OwnedSemaphorePermit> {
        let _waiting = self.waiting.try_acquire().ok()?;
        timeout(WAIT_TIMEOUT, self.running.clone().acquire_owned()).await.ok()?.ok()
    }
}

#[cfg(test)]
mod tests {
    use futures::future::join_all;
    use tokio::time::Instant;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn only_a_limited_number_wait_and_not_for_ever() {
        let queue = BoundedQueue::new(1);
        let start = Instant::now();
        let running = queue.enter().await;
        let waited =
            join_all((0..1000).map(|_| async { queue.enter().await.is_none() && start.elapsed() >= WAIT_TIMEOUT })).await;
        assert_eq!(waited.into_iter().filter(|waited| *waited).count(), WAITING_LIMIT);
        drop(running);
        assert!(queue.enter().await.is_some());
    }
}
