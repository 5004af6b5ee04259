//! Each pull has a thread and an async runtime of its own. So certificates, decryption and digests do not delay the agent's
//! heartbeats, and the pull can be in another network namespace than the agent.

use std::{fs::File, io, path::PathBuf};

use nix::sched::{CloneFlags, setns};
use tokio::sync::oneshot;

use super::ImageError;

/// Runs `work` on a new thread. Its connections and its lookups of names are in `network_namespace`, if there is one. The work
/// ends when the caller stops waiting.
pub(super) async fn on_own_thread<T: Send + 'static>(
    network_namespace: Option<PathBuf>,
    work: impl AsyncFnOnce() -> Result<T, ImageError> + Send + 'static,
) -> Result<T, ImageError> {
    let (mut sender, receiver) = oneshot::channel();
    let span = tracing::Span::current();
    let run = move || {
        let _entered = span.enter();
        match start_runtime(network_namespace) {
            Ok(runtime) => runtime.block_on(async {
                tokio::select! {
                    result = work() => drop(sender.send(result)),
                    () = sender.closed() => {}
                }
            }),
            Err(error) => drop(sender.send(Err(error))),
        }
    };
    std::thread::Builder::new().name("image-pull".to_owned()).spawn(run).map_err(ImageError::io("start a thread"))?;
    receiver.await.map_err(io::Error::other).map_err(ImageError::io("finish the pull"))?
}

/// The threads that the runtime starts later inherit the namespace.
fn start_runtime(network_namespace: Option<PathBuf>) -> Result<tokio::runtime::Runtime, ImageError> {
    if let Some(path) = network_namespace {
        let entered = File::open(&path).and_then(|file| Ok(setns(file, CloneFlags::CLONE_NEWNET)?));
        entered.map_err(ImageError::io_at("enter the network namespace", &path))?;
    }
    let runtime = tokio::runtime::Builder::new_current_thread().thread_name("image-pull").enable_all().build();
    runtime.map_err(ImageError::io("start an async runtime"))
}
