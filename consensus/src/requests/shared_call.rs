//! One call for many callers: everyone who waits when a call starts shares its result.

use std::sync::Arc;

use tokio::sync::{Semaphore, mpsc, oneshot};
use tokio_util::sync::CancellationToken;

/// How many calls may run at once. Callers that arrive while all of them run share the next one.
const CONCURRENT_CALLS: usize = 4;
/// How many callers may wait.
const QUEUED_CALLERS: usize = 16_384;

/// Joins the next call. Clones share the calls.
#[derive(Clone)]
pub struct SharedCall<T> {
    callers: mpsc::Sender<oneshot::Sender<T>>,
}

/// Makes the calls.
pub struct SharedCallRunner<T> {
    callers: mpsc::Receiver<oneshot::Sender<T>>,
}

/// A call that callers share, and the loop that makes it.
pub fn shared_call<T>() -> (SharedCall<T>, SharedCallRunner<T>) {
    let (sender, receiver) = mpsc::channel(QUEUED_CALLERS);
    (SharedCall { callers: sender }, SharedCallRunner { callers: receiver })
}

impl<T> SharedCall<T> {
    /// The result of a call that starts after this one. `None` when the member shuts down.
    pub async fn result(&self) -> Option<T> {
        let (caller, result) = oneshot::channel();
        self.callers.send(caller).await.ok()?;
        result.await.ok()
    }
}

impl<T: Clone + Send + 'static> SharedCallRunner<T> {
    /// Makes a call whenever somebody waits, until `shutdown`. Callers that still wait then get no result.
    pub async fn run<Call>(mut self, call: impl Fn() -> Call, shutdown: CancellationToken)
    where
        Call: Future<Output = T> + Send + 'static,
    {
        let slots = Arc::new(Semaphore::new(CONCURRENT_CALLS));
        let work = async {
            while let Ok(slot) = slots.clone().acquire_owned().await
                && let Some(first) = self.callers.recv().await
            {
                let mut callers = vec![first];
                while let Ok(next) = self.callers.try_recv() {
                    callers.push(next);
                }
                let call = call();
                let shutdown = shutdown.clone();
                tokio::spawn(async move {
                    let Some(result) = shutdown.run_until_cancelled(call).await else { return };
                    for caller in callers {
                        // The caller may no longer wait.
                        let _ = caller.send(result.clone());
                    }
                    drop(slot);
                });
            }
        };
        shutdown.run_until_cancelled(work).await;
    }
}
