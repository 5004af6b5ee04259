//! A simulated process, as those who start, pause and kill it see it. `scheduler.rs` runs it.

use std::{
    cell::RefCell,
    fs::File,
    io::{self, Write},
    sync::Arc,
    time::Duration,
};

use futures::future::BoxFuture;
use parking_lot::Mutex;
use tokio::runtime::Handle;

/// How a process runs.
pub struct Launch {
    pub name: String,
    /// Where [`Output`] goes while this process runs. `None` is the standard error of the program.
    pub output: Option<File>,
    /// How many async runtimes the process has besides that of its main task. They can be stalled.
    pub extra_threads: usize,
    /// How often the process gets to run. A longer interval makes the simulation faster, and delays the process by up to that time.
    pub interval: Duration,
}

/// Creates the main task from the handles of the extra threads. The process ends with that task.
pub(crate) type Main = Box<dyn FnOnce(Vec<Handle>) -> BoxFuture<'static, ()> + Send>;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum Phase {
    #[default]
    Running,
    Paused,
    /// It runs no further, but still has its sockets.
    Killed,
    Ended,
}

#[derive(Default)]
pub(crate) struct Control {
    pub phase: Phase,
    pub are_extra_threads_stalled: bool,
}

/// Clones refer to the same process. Dropping them leaves it running.
#[derive(Clone, Default)]
pub struct Process(pub(crate) Arc<Mutex<Control>>);

impl Process {
    /// None of its tasks is polled again. They are dropped in the next step, which closes its sockets.
    pub fn kill(&self) {
        self.change(&[Phase::Running, Phase::Paused], Phase::Killed);
    }

    /// As SIGSTOP: its machine still accepts connections and data for it.
    pub fn pause(&self) {
        self.change(&[Phase::Running], Phase::Paused);
    }

    pub fn resume(&self) {
        self.change(&[Phase::Paused], Phase::Running);
    }

    pub fn stall_extra_threads(&self, are_stalled: bool) {
        self.0.lock().are_extra_threads_stalled = are_stalled;
    }

    pub fn has_ended(&self) -> bool {
        self.0.lock().phase == Phase::Ended
    }

    fn change(&self, from: &[Phase], to: Phase) {
        let mut control = self.0.lock();
        if from.contains(&control.phase) {
            control.phase = to;
        }
    }
}

thread_local! {
    pub(crate) static OUTPUT: RefCell<Option<Arc<File>>> = const { RefCell::new(None) };
}

/// The output of the process that is running.
pub struct Output;

impl Write for Output {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        OUTPUT.with_borrow(|file| match file {
            Some(file) => file.as_ref().write(bytes),
            None => io::stderr().write(bytes),
        })
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}
