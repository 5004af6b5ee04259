//! Lets the requests that a server has at hand share one read barrier of the store.
//!
//! The store shares barriers, too. But its threads have a higher priority, so they start one for the first request, before this
//! server has read the others from their connections. Each barrier costs several times as much as a get.
//!
//! Invariant: a caller gets the result of a barrier that began after its call.

use std::sync::Arc;

use parking_lot::Mutex;
use tokio::{sync::oneshot, task::yield_now};
use trireme_storage::{
    model::Revision,
    store::{Store, StoreError},
};

/// How often a barrier is put off because more callers have come in the meantime.
const GATHERING_ROUNDS_LIMIT: usize = 4;

type Caller = oneshot::Sender<Result<Revision, StoreError>>;

pub struct ReadBarrier {
    store: Arc<dyn Store>,
    /// The callers of the next barrier; `None` while no task serves them.
    waiting: Mutex<Option<Vec<Caller>>>,
}

impl ReadBarrier {
    pub fn new(store: Arc<dyn Store>) -> Arc<Self> {
        Arc::new(Self { store, waiting: Mutex::default() })
    }

    /// As [`Store::read_barrier`].
    pub async fn wait(self: &Arc<Self>) -> Result<Revision, StoreError> {
        let (caller, result) = oneshot::channel();
        let start = || {
            tokio::spawn(self.clone().serve());
            Vec::new()
        };
        self.waiting.lock().get_or_insert_with(start).push(caller);
        result.await.unwrap_or_else(|_| Err(StoreError::Unavailable("the server shuts down".to_owned())))
    }

    async fn serve(self: Arc<Self>) {
        while let Some(callers) = self.gather().await {
            let result = self.store.read_barrier().await;
            // A caller may have given up.
            callers.into_iter().for_each(|caller| drop(caller.send(result.clone())));
        }
    }

    /// Lets the other tasks run, which takes no time on an idle server. `None` if nobody waits.
    async fn gather(&self) -> Option<Vec<Caller>> {
        let count = || self.waiting.lock().as_ref().map_or(0, Vec::len);
        for _ in 0..GATHERING_ROUNDS_LIMIT {
            let before = count();
            // In the first turn connections read their requests, and in the second these reach the barrier.
            yield_now().await;
            yield_now().await;
            if count() == before {
                break;
            }
        }
        let mut waiting = self.waiting.lock();
        waiting.take_if(|callers| callers.is_empty());
        waiting.as_mut().map(std::mem::take)
    }
}
