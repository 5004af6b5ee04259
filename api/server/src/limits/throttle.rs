//! Throttles large responses, so that other tasks are not starved while many of them are being sent.

use std::{collections::HashMap, sync::Arc};

use parking_lot::Mutex;
use tokio::{
    runtime::{self, Handle},
    sync::Semaphore,
    task,
};
use tokio_util::task::AbortOnDropHandle;

/// Allows one step of bulk work for each thread of the async runtime, and then lets all other tasks run.
#[derive(Default)]
pub struct Throttle {
    /// The long rounds of one runtime must not hold up the steps on another.
    by_runtime: Mutex<HashMap<runtime::Id, Arc<Semaphore>>>,
}

impl Throttle {
    /// Waits until the caller may take its next step on the async runtime. Only a few do so before all other tasks run again.
    pub async fn wait(&self) {
        let new_permits = || Arc::new(Semaphore::new(super::threads()));
        let permits = self.by_runtime.lock().entry(Handle::current().id()).or_insert_with(new_permits).clone();
        // In a task of its own, because a response is only polled while its client reads.
        let waiting = tokio::spawn(async move {
            let _permit = permits.acquire().await;
            task::yield_now().await;
        });
        // A caller that gives up leaves the queue.
        let _ = AbortOnDropHandle::new(waiting).await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn other_tasks_run_between_the_steps_of_many_lists() {
        let throttle = Arc::new(Throttle::default());
        let lists: Vec<_> =
            (0..2000).map(|_| throttle.clone()).map(|throttle| tokio::spawn(async move { throttle.wait().await })).collect();
        let mut own_polls = 0;
        let at_a_time = crate::limits::threads();
        while !lists.iter().all(task::JoinHandle::is_finished) {
            task::yield_now().await;
            own_polls += 1;
        }
        assert!(own_polls >= lists.len() / at_a_time / 4, "{own_polls}");
    }
}
