//! Lets large answers take their steps one after the other, between those of all other tasks.

use std::{collections::HashMap, sync::Arc};

use parking_lot::Mutex;
use tokio::{
    runtime::{self, Handle},
    sync::Semaphore,
    task,
};
use tokio_util::task::AbortOnDropHandle;

/// One step for each thread of the async runtime, in one round of all other tasks.
#[derive(Default)]
pub struct Turns {
    /// The long rounds of one runtime must not hold up the steps on another.
    by_runtime: Mutex<HashMap<runtime::Id, Arc<Semaphore>>>,
}

impl Turns {
    /// Waits until the caller may take its next step on the async runtime. Only a few do so before all other tasks run again.
    pub async fn take(&self) {
        let new = || Arc::new(Semaphore::new(super::threads()));
        let turns = self.by_runtime.lock().entry(Handle::current().id()).or_insert_with(new).clone();
        // In a task of its own, because an answer is only polled while its client reads.
        let turn = tokio::spawn(async move {
            let _turn = turns.acquire().await;
            task::yield_now().await;
        });
        // A caller that gives up leaves the queue.
        let _ = AbortOnDropHandle::new(turn).await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn other_tasks_run_between_the_steps_of_many_lists() {
        let turns = Arc::new(Turns::default());
        let lists: Vec<_> =
            (0..2000).map(|_| turns.clone()).map(|turns| tokio::spawn(async move { turns.take().await })).collect();
        let mut own_turns = 0;
        let at_a_time = crate::limits::threads();
        while !lists.iter().all(task::JoinHandle::is_finished) {
            task::yield_now().await;
            own_turns += 1;
        }
        assert!(own_turns >= lists.len() / at_a_time / 4, "{own_turns}");
    }
}
