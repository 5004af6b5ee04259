//! How a controller starts: it registers its event handlers, waits until its caches are filled, and runs its workers.

use std::{fmt::Debug, hash::Hash, sync::Arc};

use futures::future::{BoxFuture, join_all};
use tokio_util::sync::CancellationToken;
use trireme_controlloop::{Change, ControllerError, Informer, Next, ObjectKey, WorkQueue, informer::Watched, run_workers};

use crate::context::ControllerContext;

/// Connects a controller `C` to its informers and to its queue of keys `K`.
#[must_use]
pub struct ControlLoop<C, K> {
    controller: Arc<C>,
    queue: Arc<WorkQueue<K>>,
    caches: Vec<BoxFuture<'static, ()>>,
    before_work: fn(&C),
    workers: usize,
    shutdown: CancellationToken,
}

impl<C: Send + Sync + 'static, K: Clone + Eq + Hash + Debug + Send + Sync + 'static> ControlLoop<C, K> {
    pub fn new(context: &ControllerContext, controller: &Arc<C>, queue: &Arc<WorkQueue<K>>) -> Self {
        ControlLoop {
            controller: controller.clone(),
            queue: queue.clone(),
            caches: Vec::new(),
            before_work: |_| {},
            workers: context.config.workers,
            shutdown: context.shutdown.clone(),
        }
    }

    /// No worker starts before this cache is filled.
    pub fn reads<T: Watched>(mut self, informer: &Arc<Informer<T>>) -> Self {
        let informer = informer.clone();
        self.caches.push(Box::pin(async move { informer.synced().await }));
        self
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

    /// Replaces the configured number of workers.
    pub fn workers(self, workers: usize) -> Self {
        ControlLoop { workers, ..self }
    }

    /// Runs a step once, when the caches are filled.
    pub fn before_work(self, before_work: fn(&C)) -> Self {
        ControlLoop { before_work, ..self }
    }

    /// Reconciles the keys of the queue until the controllers shut down.
    pub fn run<F>(self, reconcile: fn(Arc<C>, K) -> F) -> BoxFuture<'static, ()>
    where
        F: Future<Output = Result<Next, ControllerError>> + Send + 'static,
    {
        let ControlLoop { controller, queue, caches, before_work, workers, shutdown } = self;
        Box::pin(async move {
            if shutdown.run_until_cancelled(join_all(caches)).await.is_some() {
                before_work(&controller);
                run_workers(queue, workers, shutdown, move |key| reconcile(controller.clone(), key)).await;
            }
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
