//! The threads of a member. Nothing else runs on them, so heartbeats and votes never wait for the rest of the process. They have
//! a higher priority if the process may set one.

use std::{
    io,
    sync::{
        Arc, Barrier,
        atomic::{AtomicUsize, Ordering},
    },
};

use tokio::runtime::{Builder, Handle, Runtime};

/// From -20, the highest priority, to 19. A member needs little time, but without delay.
const NICENESS: i32 = -10;

/// A tokio runtime that may be dropped anywhere. The drop cancels its tasks, and does not wait for them.
pub struct Threads {
    /// `None` during the drop, and for a runtime that belongs to someone else.
    runtime: Option<Runtime>,
    handle: Handle,
}

impl Threads {
    /// Starts the threads of a member.
    ///
    /// # Errors
    /// When the process cannot start threads.
    pub fn for_member() -> io::Result<Self> {
        Self::with_niceness(Builder::new_multi_thread().thread_name("raft").enable_all(), worker_threads(), NICENESS)
    }

    /// Starts threads with a priority between a member's and the usual one.
    ///
    /// # Errors
    /// When the process cannot start threads.
    pub fn preferred(runtime: &mut Builder, workers: usize) -> io::Result<Self> {
        Self::with_niceness(runtime, workers, NICENESS / 2)
    }

    fn with_niceness(runtime: &mut Builder, workers: usize, niceness: i32) -> io::Result<Self> {
        let usual = rustix::process::getpriority_process(None)?;
        let started = AtomicUsize::new(0);
        let all_raised = Arc::new(Barrier::new(workers + 1));
        let raised = all_raised.clone();
        // The first threads are the workers, because nobody gets the runtime before they run. Tasks cannot do this job: while
        // one blocks its worker, tokio may leave the other worker asleep.
        let set_priority = move || {
            if started.fetch_add(1, Ordering::Relaxed) < workers {
                set_niceness(niceness);
                raised.wait();
            } else {
                // Threads for blocking work inherit the priority of the worker that starts them, and must not keep it.
                set_niceness(usual);
            }
        };
        let runtime = runtime.worker_threads(workers).on_thread_start(set_priority).build()?;
        all_raised.wait();
        Ok(runtime.into())
    }

    pub fn handle(&self) -> &Handle {
        &self.handle
    }
}

impl From<Runtime> for Threads {
    fn from(runtime: Runtime) -> Self {
        Self { handle: runtime.handle().clone(), runtime: Some(runtime) }
    }
}

impl From<Handle> for Threads {
    fn from(handle: Handle) -> Self {
        Self { handle, runtime: None }
    }
}

impl Drop for Threads {
    fn drop(&mut self) {
        if let Some(runtime) = self.runtime.take() {
            runtime.shutdown_background();
        }
    }
}

/// A second thread keeps a long computation, such as decoding large entries, from delaying heartbeats. On a small machine it rarely
/// has a CPU of its own, and waking it costs 8% of each write.
fn worker_threads() -> usize {
    if trireme_system::cpu_count() > 2 { 2 } else { 1 }
}

/// Raises the priority of the calling thread, if this process may do that.
pub fn raise_thread_priority() {
    set_niceness(NICENESS);
}

fn set_niceness(niceness: i32) {
    // On Linux, this affects the calling thread only, not the process.
    if let Err(error) = rustix::process::setpriority_process(None, niceness) {
        tracing::debug!(%error, niceness, "failed to set the priority of a thread");
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn niceness() -> i32 {
        rustix::process::getpriority_process(None).unwrap()
    }

    #[test]
    fn only_workers_have_a_higher_priority() {
        let usual = niceness();
        let may_raise = std::thread::spawn(|| rustix::process::setpriority_process(None, NICENESS).is_ok()).join().unwrap();
        let threads = Threads::for_member().unwrap();
        let worker = threads.handle().spawn(async { niceness() });
        let other = threads.handle().spawn_blocking(niceness);
        let (worker, other) = futures::executor::block_on(async { (worker.await.unwrap(), other.await.unwrap()) });
        assert_eq!((worker, other), (if may_raise { NICENESS } else { usual }, usual));
    }

    #[test]
    fn starting_never_hangs() {
        const STARTERS: usize = 16;
        const STARTS: usize = 1_000;
        let (started, starts) = std::sync::mpsc::channel();
        for started in vec![started; STARTERS] {
            std::thread::spawn(move || (0..STARTS).try_for_each(|_| started.send(Threads::for_member().is_ok())));
        }
        for _ in 0..STARTERS * STARTS {
            assert_eq!(starts.recv_timeout(std::time::Duration::from_secs(20)), Ok(true));
        }
    }
}
