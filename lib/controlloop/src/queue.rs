//! The work queue. It contains keys, not events: a key that is added several times while it waits is reconciled once. A key that
//! is added while it is being reconciled is reconciled again afterwards, and never by two workers at once. Failed keys are
//! retried with exponential back-off and jitter.

use std::{
    cmp::{Ordering, Reverse},
    collections::{BinaryHeap, HashMap, VecDeque, hash_map::Entry},
    fmt::Debug,
    hash::Hash,
    panic::AssertUnwindSafe,
    sync::Arc,
    time::Duration,
};

use futures::{FutureExt, future::BoxFuture};
use parking_lot::Mutex;
use rand::{RngExt, SeedableRng, rngs::StdRng};
use tokio::{sync::Notify, task::JoinSet, time::Instant};
use tokio_util::sync::CancellationToken;
use tracing::{Instrument, debug, debug_span, error, warn};

use crate::{
    error::{ControllerError, is_conflict},
    queue_metrics::{Backlog, HasBacklog, QueueMetrics, track_backlog},
};

/// The back-off after the first failure. It doubles with each further one, as in client-go's item rate limiter.
const BASE_DELAY: Duration = Duration::from_millis(5);
/// The longest back-off. It is shorter than client-go's 1,000 s, so that a cluster recovers soon after a long outage.
const MAX_DELAY: Duration = Duration::from_secs(60);
/// After this many passes, a worker lets other tasks run. A pass with nothing to do never waits, and a new leader makes one for
/// each object.
const PASSES_BETWEEN_YIELDS: usize = 16;

/// When to reconcile a key again after a successful pass.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Next {
    /// When something changes.
    Done,
    /// After this time, or earlier if something changes.
    After(Duration),
    /// After the key's back-off, which increases as after a failure.
    Retry,
}

struct Delayed<K> {
    due: Instant,
    key: K,
}

impl<K> PartialEq for Delayed<K> {
    fn eq(&self, other: &Self) -> bool {
        self.due == other.due
    }
}
impl<K> Eq for Delayed<K> {}
impl<K> PartialOrd for Delayed<K> {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}
impl<K> Ord for Delayed<K> {
    fn cmp(&self, other: &Self) -> Ordering {
        self.due.cmp(&other.due)
    }
}

struct QueuedKeys<K> {
    /// The keys for the next free workers, in order. They are in `dirty` and not in `processing`.
    ready: VecDeque<K>,
    /// All keys that must be reconciled, and since when.
    dirty: HashMap<K, Instant>,
    /// The keys that workers are reconciling, and since when.
    processing: HashMap<K, Instant>,
    /// Keys to add later. An entry is valid only if `due` has the same time for its key.
    delayed: BinaryHeap<Reverse<Delayed<K>>>,
    /// The earliest time at which each delayed key must be added.
    due: HashMap<K, Instant>,
    /// The number of consecutive failures of each key.
    failures: HashMap<K, u32>,
    jitter: StdRng,
    metrics: QueueMetrics,
}

impl<K: Clone + Eq + Hash> QueuedKeys<K> {
    /// Returns whether the key has become ready for a worker.
    fn add(&mut self, key: K) -> bool {
        let Entry::Vacant(entry) = self.dirty.entry(key.clone()) else { return false };
        entry.insert(Instant::now());
        self.metrics.adds.inc();
        if self.processing.contains_key(&key) {
            return false;
        }
        self.ready.push_back(key);
        true
    }

    /// Hands the first ready key to a worker.
    fn start_processing(&mut self, now: Instant) -> Option<K> {
        let key = self.ready.pop_front()?;
        assert!(self.processing.insert(key.clone(), now).is_none(), "a ready key must not be in processing");
        if let Some(added) = self.dirty.remove(&key) {
            self.metrics.queue_duration.observe((now - added).as_secs_f64());
        }
        Some(key)
    }

    fn add_at(&mut self, key: K, due: Instant) {
        self.metrics.retries.inc();
        if self.due.get(&key).is_some_and(|earlier| *earlier <= due) {
            return;
        }
        self.due.insert(key.clone(), due);
        self.delayed.push(Reverse(Delayed { due, key }));
    }

    /// Adds the delayed keys that are due. Returns when the next one is.
    fn add_due_keys(&mut self, now: Instant) -> Option<Instant> {
        while let Some(Reverse(first)) = self.delayed.peek() {
            if first.due > now {
                return Some(first.due);
            }
            let Some(Reverse(Delayed { due, key })) = self.delayed.pop() else { break };
            if self.due.get(&key) == Some(&due) {
                self.due.remove(&key);
                self.add(key);
            }
        }
        None
    }
}

/// The queue of one control loop.
pub struct WorkQueue<K> {
    name: &'static str,
    state: Mutex<QueuedKeys<K>>,
    wake: Notify,
}

impl<K: Clone + Eq + Hash + Debug + Send> WorkQueue<K> {
    /// An empty queue. The same `seed` gives the same jitter.
    pub fn new(name: &'static str, seed: u64) -> Arc<Self>
    where
        K: 'static,
    {
        let state = QueuedKeys {
            ready: VecDeque::new(),
            dirty: HashMap::new(),
            processing: HashMap::new(),
            delayed: BinaryHeap::new(),
            due: HashMap::new(),
            failures: HashMap::new(),
            jitter: StdRng::seed_from_u64(seed),
            metrics: QueueMetrics::new(name),
        };
        let queue = Arc::new(WorkQueue { name, state: Mutex::new(state), wake: Notify::new() });
        track_backlog(name, Arc::<Self>::downgrade(&queue));
        queue
    }

    /// Adds a key for the next free worker.
    pub fn add(&self, key: K) {
        if self.state.lock().add(key) {
            self.wake.notify_one();
        }
    }

    /// Adds a key after `delay`, unless it is due earlier.
    pub fn add_after(&self, key: K, delay: Duration) {
        if delay.is_zero() {
            return self.add(key);
        }
        self.state.lock().add_at(key, Instant::now() + delay);
        self.wake.notify_one();
    }

    /// Adds a key after its back-off: 5 ms after the first failure, doubled with each further one, up to a minute.
    pub fn add_rate_limited(&self, key: K) {
        let delay = {
            let mut state = self.state.lock();
            let failures = state.failures.entry(key.clone()).or_insert(0);
            let exponent = *failures;
            *failures = failures.saturating_add(1);
            back_off(exponent, BASE_DELAY, MAX_DELAY).mul_f64(state.jitter.random_range(0.8..1.2))
        };
        self.add_after(key, delay);
    }

    /// Resets the back-off of a key after a successful pass.
    pub fn forget(&self, key: &K) {
        self.state.lock().failures.remove(key);
    }

    /// The number of keys that wait for a worker.
    pub fn len(&self) -> usize {
        self.state.lock().ready.len()
    }

    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// Waits for the next key. No other worker gets this key before [`WorkQueue::done`]. The future is cancel-safe.
    pub async fn next(&self) -> K {
        loop {
            let next_due = {
                let mut state = self.state.lock();
                let now = Instant::now();
                let next_due = state.add_due_keys(now);
                if let Some(key) = state.start_processing(now) {
                    if !state.ready.is_empty() {
                        self.wake.notify_one();
                    }
                    return key;
                }
                next_due
            };
            match next_due {
                Some(due) => {
                    tokio::select! {
                        () = self.wake.notified() => {}
                        () = tokio::time::sleep_until(due) => {}
                    }
                }
                None => self.wake.notified().await,
            }
        }
    }

    /// Ends the processing of a key. If it was added meanwhile, it becomes ready again.
    pub fn done(&self, key: &K) {
        let mut state = self.state.lock();
        if let Some(started) = state.processing.remove(key) {
            state.metrics.work_duration.observe(started.elapsed().as_secs_f64());
        }
        if state.dirty.contains_key(key) {
            state.ready.push_back(key.clone());
            drop(state);
            self.wake.notify_one();
        }
    }
}

impl<K: Send> HasBacklog for WorkQueue<K> {
    fn backlog(&self) -> Backlog {
        let state = self.state.lock();
        let mut backlog = Backlog { depth: state.dirty.len(), ..Backlog::default() };
        for started in state.processing.values() {
            let running = started.elapsed();
            backlog.unfinished_work += running;
            backlog.longest_pass = backlog.longest_pass.max(running);
        }
        backlog
    }
}

/// `base` doubled `exponent` times, at most `max`.
pub fn back_off(exponent: u32, base: Duration, max: Duration) -> Duration {
    base.checked_mul(1_u32.checked_shl(exponent).unwrap_or(u32::MAX)).unwrap_or(max).min(max)
}

/// Reconciles the keys of a queue with `workers` concurrent workers. A pass that fails or panics is retried with back-off. When
/// `shutdown` is cancelled, running passes are dropped.
pub async fn run_workers<K, F, Fut>(queue: Arc<WorkQueue<K>>, workers: usize, shutdown: CancellationToken, reconcile: F)
where
    K: Clone + Eq + Hash + Debug + Send + Sync + 'static,
    F: Fn(K) -> Fut + Send + Sync + 'static,
    Fut: Future<Output = Result<Next, ControllerError>> + Send + 'static,
{
    spawn_workers(queue, workers, shutdown, Arc::new(move |key| reconcile(key).boxed())).await;
}

/// Boxed, so that the workers are compiled once for each type of key, and not for each control loop.
type Reconcile<K> = Arc<dyn Fn(K) -> BoxFuture<'static, Result<Next, ControllerError>> + Send + Sync>;

async fn spawn_workers<K>(queue: Arc<WorkQueue<K>>, workers: usize, shutdown: CancellationToken, reconcile: Reconcile<K>)
where
    K: Clone + Eq + Hash + Debug + Send + Sync + 'static,
{
    let mut tasks = JoinSet::new();
    for _ in 0..workers.max(1) {
        let queue = queue.clone();
        let shutdown = shutdown.clone();
        let reconcile = reconcile.clone();
        tasks.spawn(async move {
            let work = async {
                loop {
                    for _ in 0..PASSES_BETWEEN_YIELDS {
                        let key = queue.next().await;
                        let span = debug_span!("reconcile", controller = queue.name, ?key);
                        let result = AssertUnwindSafe(reconcile(key.clone())).catch_unwind().instrument(span).await;
                        finish_pass(&queue, &key, result);
                    }
                    tokio::task::yield_now().await;
                }
            };
            tokio::select! {
                () = shutdown.cancelled() => {}
                () = work => {}
            }
        });
    }
    while tasks.join_next().await.is_some() {}
}

/// Schedules the next pass over a key and ends its processing.
fn finish_pass<K: Clone + Eq + Hash + Debug + Send>(
    queue: &WorkQueue<K>,
    key: &K,
    result: Result<Result<Next, ControllerError>, Box<dyn std::any::Any + Send>>,
) {
    match result {
        Ok(Ok(Next::Done)) => queue.forget(key),
        Ok(Ok(Next::After(delay))) => {
            queue.forget(key);
            queue.add_after(key.clone(), delay);
        }
        Ok(Ok(Next::Retry)) => queue.add_rate_limited(key.clone()),
        Ok(Err(ControllerError::Api { action, source })) if is_conflict(&source) => {
            debug!(controller = queue.name, ?key, action, "the object has changed meanwhile; retrying");
            queue.add_rate_limited(key.clone());
        }
        Ok(Err(failure)) => {
            warn!(controller = queue.name, ?key, error = %failure, "failed to reconcile; retrying");
            queue.add_rate_limited(key.clone());
        }
        Err(_) => {
            error!(controller = queue.name, ?key, "panic while reconciling; retrying");
            queue.add_rate_limited(key.clone());
        }
    }
    queue.done(key);
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicUsize, Ordering as AtomicOrdering};

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_key_is_returned_once_and_again_if_it_was_added_meanwhile() {
        let queue = WorkQueue::new("test", 1);
        queue.add("a");
        queue.add("a");
        queue.add("b");
        assert_eq!(queue.next().await, "a");
        queue.add("a");
        assert_eq!(queue.next().await, "b", "a is still in processing");
        queue.done(&"a");
        assert_eq!(queue.next().await, "a");
        queue.done(&"a");
        queue.done(&"b");
        assert!(queue.is_empty());
    }

    #[tokio::test(start_paused = true)]
    async fn a_delayed_key_is_added_once_after_the_shortest_delay() {
        let queue = WorkQueue::new("test", 1);
        let start = Instant::now();
        queue.add_after("a", Duration::from_secs(10));
        queue.add_after("a", Duration::from_secs(2));
        queue.add_after("a", Duration::from_secs(5));
        assert_eq!(queue.next().await, "a");
        assert_eq!(start.elapsed().as_secs(), 2);
        queue.done(&"a");
        assert!(tokio::time::timeout(Duration::from_secs(60), queue.next()).await.is_err());
    }

    #[tokio::test(start_paused = true)]
    async fn failed_and_panicked_passes_are_retried_until_shutdown() {
        let queue = WorkQueue::new("test", 7);
        let shutdown = CancellationToken::new();
        let passes = Arc::new(AtomicUsize::new(0));
        queue.add("a");
        let counter = passes.clone();
        let stop = shutdown.clone();
        run_workers(queue, 3, shutdown, move |_key| {
            let counter = counter.clone();
            let stop = stop.clone();
            async move {
                match counter.fetch_add(1, AtomicOrdering::SeqCst) {
                    0 => Err(ControllerError::NotReady("not yet".into())),
                    1 => panic!("a bug in one pass"),
                    2 => Ok(Next::Retry),
                    3 => Ok(Next::After(Duration::from_secs(1))),
                    _ => {
                        stop.cancel();
                        Ok(Next::Done)
                    }
                }
            }
        })
        .await;
        assert_eq!(passes.load(AtomicOrdering::SeqCst), 5);
    }

    #[tokio::test]
    async fn other_tasks_run_while_workers_have_a_long_queue() {
        let queue = WorkQueue::new("test", 0);
        let shutdown = CancellationToken::new();
        let passes = Arc::new(AtomicUsize::new(0));
        for key in 0..10_000 {
            queue.add(key);
        }
        let counter = passes.clone();
        let count = move |_key: i32| {
            counter.fetch_add(1, AtomicOrdering::SeqCst);
            std::future::ready(Ok(Next::Done))
        };
        let workers = tokio::spawn(run_workers(queue, 2, shutdown.clone(), count));
        while passes.load(AtomicOrdering::SeqCst) == 0 {
            tokio::task::yield_now().await;
        }
        assert!(passes.load(AtomicOrdering::SeqCst) < 1000, "{passes:?}");
        shutdown.cancel();
        workers.await.unwrap();
    }

    #[test]
    fn back_off_doubles_up_to_its_limit() {
        let delays: Vec<u64> = [0, 1, 2, 3, 10, 31, 32, 200]
            .map(|exponent| back_off(exponent, BASE_DELAY, MAX_DELAY).as_millis().try_into().unwrap())
            .to_vec();
        assert_eq!(delays, [5, 10, 20, 40, 5120, 60_000, 60_000, 60_000]);
    }
}
