//! Work that must not hold up the threads of the async runtime.

use tokio::{runtime::Handle, task::JoinHandle};

use crate::machine::replaced_machine;

/// Like tokio's function of this name: runs `work` on a thread that may block.
#[expect(clippy::disallowed_methods, reason = "this function replaces it")]
pub fn spawn_blocking<T: Send + 'static>(work: impl FnOnce() -> T + Send + 'static) -> JoinHandle<T> {
    // Boxed, so that tokio's code for tasks is compiled once for each type of result, and not for each caller.
    let work: Box<dyn FnOnce() -> T + Send> = Box::new(work);
    match replaced_machine() {
        None => tokio::task::spawn_blocking(work),
        Some(machine) => tokio::spawn(after(machine.wait_for_disk(), work)),
    }
}

async fn after<T>(wait: futures::future::BoxFuture<'static, ()>, work: Box<dyn FnOnce() -> T + Send>) -> T {
    wait.await;
    work()
}

/// Runs a future with many short steps on a thread of its own, so that no step waits behind other tasks.
pub fn block_on_another_thread<T: Send + 'static>(work: impl Future<Output = T> + Send + 'static) -> JoinHandle<T> {
    match replaced_machine() {
        None => spawn_blocking(move || Handle::current().block_on(work)),
        Some(_) => tokio::spawn(work),
    }
}
