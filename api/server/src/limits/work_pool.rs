//! Threads for heavy work: large bodies, large tables, compression. The threads of the async runtime serve all clients, so none
//! of them may be busy with one request for long.

use std::{
    collections::HashMap,
    panic::resume_unwind,
    sync::Arc,
    task::{Context, Poll, Wake, Waker},
    time::Duration,
};

use parking_lot::Mutex;
use tokio::{
    sync::{Notify, OwnedSemaphorePermit, Semaphore},
    time::Instant,
};

use super::{caller_class::CallerClass, throttle::Throttle};

/// It takes about a millisecond to parse, merge or compress JSON of this size. Larger work counts as heavy.
pub const HEAVY_BYTES: usize = 64 * 1024;
/// Work that takes less time cannot have filled much memory.
const LIGHT_WORK: Duration = Duration::from_millis(2);

/// Runs work on a separate thread. A panic there also panics here.
pub async fn run_blocking<T: Send + 'static>(work: impl FnOnce() -> T + Send + 'static) -> T {
    match trireme_system::spawn_blocking(work).await {
        Ok(done) => done,
        Err(error) => match error.try_into_panic() {
            Ok(panic) => resume_unwind(panic),
            // The runtime is shutting down, and will drop this task, too.
            Err(_) => std::future::pending().await,
        },
    }
}

tokio::task_local! {
    /// The permit with which the future in [`WorkPool::run_future`] has started.
    static START: Arc<Mutex<Option<OwnedSemaphorePermit>>>;
}

/// Call this before waiting for something outside the cluster's control. It has no effect outside [`WorkPool::run_future`].
pub fn let_others_start() {
    let _ = START.try_with(|start| start.lock().take());
}

type Permits = HashMap<CallerClass, Arc<Semaphore>>;

/// A limited number of threads for each class of callers.
pub struct WorkPool {
    threads: Permits,
    /// A future needs one to start. It keeps it unless its work is light, so that only few large objects are in memory at a time.
    starts: Permits,
    throttle: Throttle,
}

impl Default for WorkPool {
    fn default() -> Self {
        // One class gets at most half of the cores, so that the other classes and the store can always run.
        let threads = |class| (class, Arc::new(Semaphore::new(super::threads())));
        Self {
            threads: CallerClass::ALL.map(threads).into(),
            starts: CallerClass::ALL.map(threads).into(),
            throttle: Throttle::default(),
        }
    }
}

impl WorkPool {
    /// Waits until a large response may take its next step on the async runtime. Otherwise each step of a small request would
    /// wait for one step of every running list.
    pub async fn throttle_bulk_step(&self) {
        self.throttle.wait().await;
    }

    /// Runs work on a thread of the class. A future in [`Self::run_future`] uses the thread that it has, because waiting for a
    /// second one could deadlock.
    pub async fn run<T: Send + 'static>(&self, class: CallerClass, work: impl FnOnce() -> T + Send + 'static) -> T {
        if START.try_with(|_| ()).is_ok() {
            return work();
        }
        let permit = acquire(&self.threads, class).await;
        run_blocking(move || {
            let _permit = permit;
            work()
        })
        .await
    }

    /// Polls a future on threads of the class. It has no thread while it waits, so its writes can share a round of Raft with
    /// other requests. Dropping the returned future drops it, too.
    pub async fn run_future<F>(&self, class: CallerClass, future: F) -> F::Output
    where
        F: Future<Output: Send + 'static> + Send + 'static,
    {
        let start = Arc::new(Mutex::new(acquire(&self.starts, class).await));
        let mut future = Box::pin(START.scope(start.clone(), future));
        let woken = Arc::new(Woken::default());
        let mut worked = Duration::ZERO;
        loop {
            let waker = Waker::from(woken.clone());
            let step = move || {
                let began = Instant::now();
                (future.as_mut().poll(&mut Context::from_waker(&waker)), began.elapsed(), future)
            };
            match self.run(class, step).await {
                (Poll::Ready(output), ..) => return output,
                (Poll::Pending, took, unfinished) => (future, worked) = (unfinished, worked + took),
            }
            start.lock().take_if(|_| worked < LIGHT_WORK);
            woken.0.notified().await;
        }
    }
}

async fn acquire(permits: &Permits, class: CallerClass) -> Option<OwnedSemaphorePermit> {
    // The semaphores are never closed.
    permits.get(&class)?.clone().acquire_owned().await.ok()
}

#[derive(Default)]
struct Woken(Notify);

impl Wake for Woken {
    fn wake(self: Arc<Self>) {
        self.0.notify_one();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn heavy_work_leaves_the_runtime_free() {
        let pool = Arc::new(WorkPool::default());
        let (release, released) = std::sync::mpsc::channel::<()>();
        let busy = tokio::spawn({
            let pool = pool.clone();
            async move { pool.run(CallerClass::Nodes, move || released.recv().is_ok()).await }
        });
        // The runtime of this test has one thread. It would be blocked here if the work ran on it.
        assert_eq!(pool.run_future(CallerClass::Masters, async { 7 }).await, 7);
        release.send(()).expect("the work waits");
        assert!(busy.await.expect("it ends"));
    }

    #[tokio::test]
    async fn an_abandoned_future_is_dropped() {
        let pool = WorkPool::default();
        let (held, mut dropped) = tokio::sync::oneshot::channel::<()>();
        let endless = pool.run_future(CallerClass::Nodes, async move {
            let _held = held;
            std::future::pending::<()>().await;
        });
        assert!(tokio::time::timeout(Duration::from_millis(50), endless).await.is_err());
        assert!((&mut dropped).await.is_err(), "otherwise it would block its thread for ever");
    }

    #[tokio::test(start_paused = true)]
    async fn light_futures_wait_side_by_side() {
        let pool = WorkPool::default();
        let all_started = Arc::new(tokio::sync::Barrier::new(500));
        let waiting = (0..500)
            .map(|_| all_started.clone())
            .map(|barrier| pool.run_future(CallerClass::Nodes, async move { barrier.wait().await }));
        tokio::time::timeout(Duration::from_secs(60), futures::future::join_all(waiting)).await.expect("none blocks the others");
    }
}
