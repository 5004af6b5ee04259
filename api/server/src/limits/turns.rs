//! Lets work that comes in masses take its steps one after the other, between those of all other tasks.

use std::sync::Arc;

use tokio::{sync::Semaphore, task};

pub struct Turns(Arc<Semaphore>);

impl Default for Turns {
    /// One for each thread of the async runtime.
    fn default() -> Self {
        let cores = std::thread::available_parallelism().map_or(1, usize::from);
        Self(Arc::new(Semaphore::new(cores.div_ceil(2))))
    }
}

impl Turns {
    /// Waits until the caller may take its next step on the async runtime. Only a few do so before all other tasks run again.
    pub async fn take(&self) {
        let turns = self.0.clone();
        // In a task of its own, because an answer is only polled while its client reads.
        let turn = tokio::spawn(async move {
            let _turn = turns.acquire().await;
            task::yield_now().await;
        });
        let _ = turn.await;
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
        let at_a_time = turns.0.available_permits();
        while !lists.iter().all(task::JoinHandle::is_finished) {
            task::yield_now().await;
            own_turns += 1;
        }
        assert!(own_turns >= lists.len() / at_a_time / 4, "{own_turns}");
    }
}
