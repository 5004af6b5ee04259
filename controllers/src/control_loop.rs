//! How a controller starts: it registers its event handlers, waits until its caches are filled, and runs its workers.

use std::{fmt::Debug, hash::Hash, sync::Arc};

use futures::future::{BoxFuture, Either, join, join_all, ready};
use tokio_util::sync::CancellationToken;
use trireme_controlloop::{Change, ControllerError, Informer, Next, ObjectKey, WorkQueue, informer::Watched, run_workers};
use trireme_placement::federation::Placed;

use crate::context::ControllerContext;

type IsLeftOut<C, K> = Arc<dyn Fn(&C, &K) -> bool + Send + Sync>;

/// Connects a controller `C` to its informers and to its queue of keys `K`.
#[must_use]
pub struct ControlLoop<C, K> {
    controller: Arc<C>,
    queue: Arc<WorkQueue<K>>,
    caches: Vec<BoxFuture<'static, ()>>,
    before_work: fn(&C),
    placed: Placed,
    is_left_out: IsLeftOut<C, K>,
    /// Runs beside the workers.
    requeuing: BoxFuture<'static, ()>,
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
            placed: context.config.placed.clone(),
            is_left_out: Arc::new(|_, _| false),
            requeuing: Box::pin(ready(())),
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
        let ControlLoop { controller, queue, caches, before_work, is_left_out, requeuing, workers, shutdown, .. } = self;
        Box::pin(async move {
            if shutdown.run_until_cancelled(join_all(caches)).await.is_none() {
                return;
            }
            before_work(&controller);
            let pass = move |key| {
                if is_left_out(&controller, &key) {
                    Either::Left(ready(Ok(Next::Done)))
                } else {
                    Either::Right(reconcile(controller.clone(), key))
                }
            };
            join(shutdown.run_until_cancelled(requeuing), run_workers(queue, workers, shutdown.clone(), pass)).await;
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

    /// Queues an object when the federation begins or ceases to place it in other clusters.
    pub fn follows_placements<T: Watched>(mut self, informer: &Arc<Informer<T>>) -> Self {
        let informer = informer.clone();
        let queue = self.queue.clone();
        self.caches.push(Box::pin(self.placed.clone().known()));
        self.requeuing = Box::pin(self.placed.clone().follow(move |old, new| {
            for object in informer.list().iter().filter(|object| old.contains(&***object) != new.contains(&***object)) {
                queue.add(ObjectKey::of(&**object));
            }
        }));
        self
    }

    /// Leaves out the objects that the federation places in other clusters.
    pub fn except_placed<T: Watched>(self, informer: &Arc<Informer<T>>) -> Self {
        self.except_placed_unless(informer, |_, _| false)
    }

    /// Like [`Self::except_placed`], for a kind of which some objects cannot move.
    pub fn except_placed_unless<T: Watched>(mut self, informer: &Arc<Informer<T>>, stays: fn(&C, &T) -> bool) -> Self {
        let objects = informer.clone();
        let placed = self.placed.clone();
        self.is_left_out = Arc::new(move |controller, key| {
            objects.get(key).is_some_and(|object| placed.current().contains(&*object) && !stays(controller, &object))
        });
        self.follows_placements(informer)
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
