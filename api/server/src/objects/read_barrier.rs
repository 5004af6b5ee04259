//! Lets the requests that a server has at hand share one read barrier of the store.
//!
//! Invariant: a caller gets the result of a barrier that began after its call.

use std::{collections::HashMap, sync::Arc};

use parking_lot::Mutex;
use tokio::{
    runtime::{self, Handle},
    sync::oneshot,
};
use trireme_storage::{
    gather::gather,
    model::Revision,
    store::{Store, StoreError},
};

type Caller = oneshot::Sender<Result<Revision, StoreError>>;

pub struct ReadBarrier {
    store: Arc<dyn Store>,
    /// The callers of the next barrier, for each runtime on which a task serves them. A caller relies only on its own runtime,
    /// because another one may be busy.
    waiting: Mutex<HashMap<runtime::Id, Vec<Caller>>>,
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
        self.waiting.lock().entry(Handle::current().id()).or_insert_with(start).push(caller);
        result.await.unwrap_or_else(|_| Err(StoreError::Unavailable("the server is shutting down".to_owned())))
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
        let runtime = Handle::current().id();
        gather(|| self.waiting.lock().get(&runtime).map_or(0, Vec::len)).await;
        let mut waiting = self.waiting.lock();
        let callers = waiting.remove(&runtime).filter(|callers| !callers.is_empty())?;
        waiting.insert(runtime, Vec::new());
        Some(callers)
    }
}
