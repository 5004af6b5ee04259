//! Lets work that comes in masses take its steps one after the other, between those of all other tasks.

use std::{collections::HashMap, sync::Arc};

use parking_lot::Mutex;
use tokio::{
    runtime::{self, Handle},
    sync::{Semaphore, oneshot},
    task,
};
use tokio_util::task::AbortOnDropHandle;

/// A busy thread of tokio runs at least this many tasks before it returns to one that has yielded (`event_interval`).
const TASKS_PER_YIELD: usize = 61;

/// Returns when about all tasks that are ready now have run.
///
/// A yield is not always enough. tokio keeps the tasks that other threads wake, and those that do not fit a thread's queue, in a global
/// queue. It takes only a few from there while the thread has tasks of its own, and the results of all writes wait there.
pub async fn next_round() {
    let runtime = Handle::current();
    if runtime.metrics().global_queue_depth() <= TASKS_PER_YIELD {
        return task::yield_now().await;
    }
    // Only another thread can put a task at the end of that queue.
    let (last_task, has_run) = oneshot::channel();
    trireme_system::spawn_blocking(move || drop(runtime.spawn(async { last_task.send(()) })));
    // Fails only while the runtime stops.
    let _ = has_run.await;
}

pub struct Turns {
    steps_per_round: usize,
    /// The long rounds of one runtime must not hold up the steps on another.
    by_runtime: Mutex<HashMap<runtime::Id, Arc<Semaphore>>>,
}

impl Turns {
    /// `steps` is how many are taken in one round of all other tasks, for each thread of the async runtime.
    pub fn per_thread(steps: usize) -> Self {
        Self { steps_per_round: steps * super::threads(), by_runtime: Mutex::default() }
    }

    /// Waits until the caller may take its next step on the async runtime. Only a few do so before all other tasks run again.
    pub async fn take(&self) {
        let new = || Arc::new(Semaphore::new(self.steps_per_round));
        let turns = self.by_runtime.lock().entry(Handle::current().id()).or_insert_with(new).clone();
        // In a task of its own, because an answer is only polled while its client reads.
        let turn = tokio::spawn(async move {
            let _turn = turns.acquire().await;
            next_round().await;
        });
        // A caller that gives up leaves the queue.
        let _ = AbortOnDropHandle::new(turn).await;
    }
}

#[cfg(test)]
mod tests {
    use std::sync::{
        Barrier,
        atomic::{AtomicUsize, Ordering},
    };

    use super::*;

    #[tokio::test]
    async fn other_tasks_run_between_the_steps_of_many_lists() {
        let turns = Arc::new(Turns::per_thread(1));
        let lists: Vec<_> =
            (0..2000).map(|_| turns.clone()).map(|turns| tokio::spawn(async move { turns.take().await })).collect();
        let mut own_turns = 0;
        let at_a_time = turns.steps_per_round;
        while !lists.iter().all(task::JoinHandle::is_finished) {
            task::yield_now().await;
            own_turns += 1;
        }
        assert!(own_turns >= lists.len() / at_a_time / 4, "{own_turns}");
    }

    #[test]
    fn tasks_that_other_threads_wake_do_not_wait_for_many_steps() {
        const STEPS_PER_ROUND: usize = 32;
        let runtime = tokio::runtime::Builder::new_multi_thread().worker_threads(1).global_queue_interval(31).build().unwrap();
        let turns = Arc::new(Turns { steps_per_round: STEPS_PER_ROUND, by_runtime: Mutex::default() });
        let steps = Arc::new(AtomicUsize::new(0));
        for (turns, steps) in (0..100).map(|_| (turns.clone(), steps.clone())) {
            runtime.spawn(async move {
                loop {
                    turns.take().await;
                    steps.fetch_add(1, Ordering::Relaxed);
                }
            });
        }
        // The thread stands still until all of them wait.
        let held = Arc::new(Barrier::new(2));
        let of_thread = held.clone();
        runtime.spawn(async move { [of_thread.wait(), of_thread.wait()] });
        held.wait();
        let before = steps.load(Ordering::Relaxed);
        let woken = (0..5000).map(|_| steps.clone()).map(|steps| runtime.spawn(async move { steps.load(Ordering::Relaxed) }));
        let last = woken.last().unwrap();
        held.wait();
        let taken = runtime.block_on(last).unwrap() - before;
        assert!(taken <= 10 * STEPS_PER_ROUND, "{taken}");
    }
}
