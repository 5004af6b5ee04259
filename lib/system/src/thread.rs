//! A thread that does nothing but write to a disk. Its code is a future, so that a simulator can run it as a task.
//!
//! On the real machine, that future has no async runtime. It may block, and may wait only for channels and for the functions here.

use std::{io, thread, time::Duration};

use crate::machine::replaced_machine;

/// A running thread. Dropping this leaves it running.
pub struct DiskThread(Option<thread::JoinHandle<()>>);

impl DiskThread {
    /// Runs `work` on a new thread, after `prepare` has set the properties of that thread.
    ///
    /// # Errors
    /// When the process cannot start threads.
    pub fn spawn(
        name: &str,
        prepare: impl FnOnce() + Send + 'static,
        work: impl Future<Output = ()> + Send + 'static,
    ) -> io::Result<Self> {
        if replaced_machine().is_some() {
            tokio::spawn(work);
            return Ok(Self(None));
        }
        let handle = thread::Builder::new().name(name.to_owned()).spawn(move || {
            prepare();
            futures::executor::block_on(work);
        })?;
        Ok(Self(Some(handle)))
    }

    /// Waits until the thread no longer uses the disk, unless the caller is that thread.
    ///
    /// # Errors
    /// When the thread has panicked.
    pub fn join(self) -> thread::Result<()> {
        match self.0 {
            Some(handle) if handle.thread().id() != thread::current().id() => handle.join(),
            _ => Ok(()),
        }
    }
}

/// Call this before each write. A real write takes its time by itself.
pub async fn wait_for_disk() {
    if let Some(machine) = replaced_machine() {
        machine.wait_for_disk().await;
    }
}

/// Blocks the thread.
pub async fn sleep(duration: Duration) {
    match replaced_machine() {
        None => thread::sleep(duration),
        Some(_) => tokio::time::sleep(duration).await,
    }
}
