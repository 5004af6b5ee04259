//! How a controller starts: it registers its event handlers, waits until its caches are filled, and runs its workers.

use std::{fmt::Debug, hash::Hash, sync::Arc};

use futures::future::{BoxFuture, Either, join, join_all, ready};
use tokio_util::sync::CancellationToken;

use crate::{Change, ControllerError, Informer, Next, ObjectKey, WorkQueue, informer::Watched, run_workers};

type IsSkipped<C, K> = Arc<dyn Fn(&C, &K) -> bool + Send + Sync>;

/// Connects a controller `C` to its informers and to its queue of keys `K`.
#[must_use]
pub struct ControlLoop<C, K> {
    controller: Arc<C>,
    queue: Arc<WorkQueue<K>>,
    caches: Vec<BoxFuture<'static, ()>>,
    before_work: fn(&C),
    is_skipped: IsSkipped<C, K>,
    side_tasks: Vec<BoxFuture<'static, ()>>,
    workers: usize,
    shutdown: CancellationToken,
}

impl<C: Send + Sync + 'static, K: Clone + Eq + Hash + Debug + Send + Sync + 'static> ControlLoop<C, K> {
    pub fn new(controller: &Arc<C>, queue: &Arc<WorkQueue<K>>, workers: usize, shutdown: &CancellationToken) -> Self {
        ControlLoop {
            controller: controller.clone(),
            queue: queue.clone(),
            caches: Vec::new(),
            before_work: |_| {},
            is_skipped: Arc::new(|_, _| false),
            side_tasks: Vec::new(),
            workers,
            shutdown: shutdown.clone(),
        }
    }

    pub fn queue(&self) -> &Arc<WorkQueue<K>> {
        &self.queue
    }

    /// No worker starts before `cache_filled` has ended.
    pub fn waits_for(mut self, cache_filled: impl Future<Output = ()> + Send + 'static) -> Self {
        self.caches.push(Box::pin(cache_filled));
        self
    }

    /// No worker starts before this cache is filled.
    pub fn reads<T: Watched>(self, informer: &Arc<Informer<T>>) -> Self {
        let informer = informer.clone();
        self.waits_for(async move { informer.synced().await })
    }

    /// Runs `task` beside the workers.
    pub fn also_runs(mut self, task: impl Future<Output = ()> + Send + 'static) -> Self {
        self.side_tasks.push(Box::pin(task));
        self
    }

    /// Does not reconcile a key for which `is_skipped` holds.
    pub fn skips(self, is_skipped: impl Fn(&C, &K) -> bool + Send + Sync + 'static) -> Self {
        ControlLoop { is_skipped: Arc::new(is_skipped), ..self }
    }

    /// Like [`Self::reads`], and calls `handler` for each change.
    pub fn on<T: Watched>(self, informer: &Arc<Informer<T>>, handler: impl Fn(&C, &Change<T>) + Send + Sync + 'static) -> Self {
        informer.on_change(weak_handler(&self.controller, handler));
        self.reads(informer)
    }

    /// Like [`Self::on`], but not for the objects that are cached already. See [`Informer::on_later_change`].
    pub fn on_later<T: Watched>(
        self,
        informer: &Arc<Informer<T>>,
        handler: impl Fn(&C, &Change<T>) + Send + Sync + 'static,
    ) -> Self {
        informer.on_later_change(weak_handler(&self.controller, handler));
        self.reads(informer)
    }

    /// Replaces the number of workers.
    pub fn workers(self, workers: usize) -> Self {
        ControlLoop { workers, ..self }
    }

    /// Runs a step once, when the caches are filled.
    pub fn before_work(self, before_work: fn(&C)) -> Self {
        ControlLoop { before_work, ..self }
    }

    /// Reconciles the keys of the queue until the shutdown.
    pub fn run<F>(self, reconcile: fn(Arc<C>, K) -> F) -> BoxFuture<'static, ()>
    where
        F: Future<Output = Result<Next, ControllerError>> + Send + 'static,
    {
        let ControlLoop { controller, queue, caches, before_work, is_skipped, side_tasks, workers, shutdown } = self;
        Box::pin(async move {
            if shutdown.run_until_cancelled(join_all(caches)).await.is_none() {
                return;
            }
            before_work(&controller);
            let pass = move |key| {
                if is_skipped(&controller, &key) {
                    Either::Left(ready(Ok(Next::Done)))
                } else {
                    Either::Right(reconcile(controller.clone(), key))
                }
            };
            join(shutdown.run_until_cancelled(join_all(side_tasks)), run_workers(queue, workers, shutdown.clone(), pass)).await;
        })
    }
}

impl<C: Send + Sync + 'static> ControlLoop<C, ObjectKey> {
    /// Like [`Self::reads`], and queues the key of each object that changes.
    pub fn reconciles<T: Watched>(self, informer: &Arc<Informer<T>>) -> Self {
        let queue = self.queue.clone();
        informer.on_change(move |change| queue.add(ObjectKey::of(&**change.object())));
        self.reads(informer)
    }
}

/// A handler that calls `handler` while `listener` exists. The reference is weak, because a listener owns its informers and these
/// own their handlers.
pub fn weak_handler<L: Send + Sync + 'static, T: Watched>(
    listener: &Arc<L>,
    handler: impl Fn(&L, &Change<T>) + Send + Sync + 'static,
) -> impl Fn(&Change<T>) + Send + Sync + 'static {
    let listener = Arc::downgrade(listener);
    move |change| {
        if let Some(listener) = listener.upgrade() {
            handler(&listener, change);
        }
    }
}
