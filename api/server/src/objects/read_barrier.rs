//! Lets the requests that a server has at hand share one read barrier of the store.
//!
//! Invariant: a caller gets the result of a barrier that began after its call.

use std::sync::Arc;

use parking_lot::Mutex;
use tokio::sync::oneshot;
use trireme_storage::{
    gather::gather,
    model::Revision,
    store::{Store, StoreError},
};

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
        while let Some(callers) = self.next_callers().await {
            let result = self.store.read_barrier().await;
            // A caller may have given up.
            for caller in callers {
                let _ = caller.send(result.clone());
            }
        }
    }

    /// `None` if nobody waits.
    async fn next_callers(&self) -> Option<Vec<Caller>> {
        gather(|| self.waiting.lock().as_ref().map_or(0, Vec::len)).await;
        let mut waiting = self.waiting.lock();
        waiting.take_if(|callers| callers.is_empty());
        waiting.as_mut().map(std::mem::take)
    }
}
