//! Lets work that comes in masses take its steps one after the other, between those of all other tasks.

use std::sync::Arc;

use tokio::{sync::Semaphore, task};
use tokio_util::task::AbortOnDropHandle;

pub struct Turns(Arc<Semaphore>);

impl Turns {
    /// `steps` is how many are taken in one round of all other tasks, for each thread of the async runtime.
    pub fn per_thread(steps: usize) -> Self {
        Self(Arc::new(Semaphore::new(steps * super::threads())))
    }

    /// Waits until the caller may take its next step on the async runtime. Only a few do so before all other tasks run again.
    pub async fn take(&self) {
        let turns = self.0.clone();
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
        let turns = Arc::new(Turns::per_thread(1));
        let lists: Vec<_> =
            (0..2000).map(|_| turns.clone()).map(|turns| tokio::spawn(async move { turns.take().await })).collect();
        let mut own_turns = 0;
        let at_a_time = turns.0.available_permits();
        while !lists.iter().all(task::JoinHandle::is_finished) {
            task::yield_now().await;
            own_turns += 1;
        }
        assert!(own_turns >= lists.len() / at_a_time / 4, "{own_turns}");
    }
}
