//! The one thread that writes the log. It takes all waiting operations, syncs once, and then completes their appends (group
//! commit). Votes, truncations and purges keep their place among the appends.

use std::{
    io,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    time::Duration,
};

use bytes::Bytes;
use openraft::storage::IOFlushed;
use parking_lot::Mutex;
use tokio::sync::{
    mpsc::{UnboundedReceiver, UnboundedSender, unbounded_channel},
    oneshot,
};
use trireme_storage::{
    engine::EngineError,
    fail_point,
    log::{LogError, LogRecord, RaftLog},
};
use trireme_system::thread::{self, DiskThread};

use crate::{raft::types::TypeConfig, threads::raise_thread_priority};

/// The pause before a write is repeated that failed for lack of disk space.
const NO_SPACE_RETRY_DELAY: Duration = Duration::from_millis(500);
/// How many operations the writer takes from its queue at once.
const BATCH_OPERATIONS: usize = 4096;

/// Receives the result of one write.
pub type Done = oneshot::Sender<io::Result<()>>;

/// One write to the log.
pub enum Operation {
    Append { records: Vec<LogRecord>, done: IOFlushed<TypeConfig> },
    SaveMeta { key: &'static str, value: Bytes, done: Done },
    TruncateFrom { index: u64, done: Done },
    PurgeThrough { index: u64, marker: Bytes, done: Done },
}

/// What others can see of the writer.
#[derive(Default)]
pub struct WriterState {
    /// The disk is full, and the writer waits for space.
    no_space: AtomicBool,
    /// The member shuts down, so a write that waits for space fails.
    closing: AtomicBool,
    /// A write is in progress.
    writing: AtomicBool,
    /// Held during each write; true once nothing more may be written.
    stopped: Mutex<bool>,
}

impl WriterState {
    /// Whether the log waits for space on its disk.
    pub fn is_out_of_space(&self) -> bool {
        self.no_space.load(Ordering::Relaxed)
    }

    /// Whether a write is in progress.
    pub fn is_writing(&self) -> bool {
        self.writing.load(Ordering::Relaxed)
    }
}

/// A handle of the writer's thread. Dropping the last handle waits until the thread has ended: the engine must no longer be in
/// use when the process ends.
#[derive(Clone)]
pub struct Writer {
    thread: Arc<Running>,
    state: Arc<WriterState>,
}

/// The thread, and the queue that feeds it.
struct Running {
    /// `None` only during the drop.
    operations: Option<UnboundedSender<Operation>>,
    handle: Option<DiskThread>,
    state: Arc<WriterState>,
}

impl Drop for Running {
    fn drop(&mut self) {
        self.state.closing.store(true, Ordering::Relaxed);
        self.operations = None;
        if let Some(handle) = self.handle.take()
            && handle.join().is_err()
        {
            tracing::error!("the log writer panicked");
        }
    }
}

impl Writer {
    /// Starts the thread. `flushed` is called with the last index of each append that has become durable.
    pub fn start(log: RaftLog, flushed: impl Fn(u64) + Send + 'static) -> io::Result<Self> {
        let (operations, queue) = unbounded_channel();
        let state = Arc::new(WriterState::default());
        let owner = fail_point::owner();
        let prepare = move || {
            fail_point::set_owner(owner);
            raise_thread_priority();
        };
        let writing = Thread { log, queue, state: state.clone(), flushed, failure: None }.run();
        let handle = DiskThread::spawn("raft-log-writer", prepare, writing)?;
        let thread = Running { operations: Some(operations), handle: Some(handle), state: state.clone() };
        Ok(Self { thread: Arc::new(thread), state })
    }

    /// Queues an operation. Its `done` receives the result, or is dropped if the thread has ended.
    pub fn submit(&self, operation: Operation) -> io::Result<()> {
        let operations = self.thread.operations.as_ref().ok_or_else(writer_stopped)?;
        operations.send(operation).map_err(|_| writer_stopped())
    }

    /// The writer's state, for those who must not keep the thread running.
    pub fn state(&self) -> Arc<WriterState> {
        self.state.clone()
    }

    /// Whether the log waits for space on its disk.
    pub fn is_out_of_space(&self) -> bool {
        self.state.is_out_of_space()
    }

    /// Waits for the write in progress. Every later write fails.
    pub fn stop(&self) {
        self.close();
        *self.state.stopped.lock() = true;
    }

    /// Makes a write that waits for disk space fail.
    pub fn close(&self) {
        self.state.closing.store(true, Ordering::Relaxed);
    }
}

struct Thread<F> {
    log: RaftLog,
    queue: UnboundedReceiver<Operation>,
    state: Arc<WriterState>,
    flushed: F,
    /// Why an earlier write failed. Nothing may be written after it, or the log would have a gap.
    failure: Option<String>,
}

impl<F: Fn(u64)> Thread<F> {
    async fn run(mut self) {
        while let Some(first) = self.queue.recv().await {
            let mut batch = vec![first];
            while batch.len() < BATCH_OPERATIONS
                && let Ok(next) = self.queue.try_recv()
            {
                batch.push(next);
            }
            self.write_batch(batch).await;
        }
    }

    async fn write_batch(&mut self, batch: Vec<Operation>) {
        let mut records = Vec::new();
        let mut waiting = Vec::new();
        for operation in batch {
            match operation {
                Operation::Append { records: more, done } => {
                    records.extend(more);
                    waiting.push(done);
                }
                other => {
                    self.append(&std::mem::take(&mut records), std::mem::take(&mut waiting)).await;
                    self.execute(other).await;
                }
            }
        }
        self.append(&records, waiting).await;
    }

    async fn append(&mut self, records: &[LogRecord], waiting: Vec<IOFlushed<TypeConfig>>) {
        let last = records.last().map(|record| record.index);
        let result = self.write(|log| log.append(records)).await;
        if let (Ok(()), Some(last)) = (&result, last) {
            (self.flushed)(last);
        }
        for done in waiting {
            done.io_completed(copy_result(&result));
        }
    }

    async fn execute(&mut self, operation: Operation) {
        let (result, done) = match operation {
            Operation::Append { records, done } => return self.append(&records, vec![done]).await,
            Operation::SaveMeta { key, value, done } => (self.write(|log| log.save_meta(key, value.clone())).await, done),
            Operation::TruncateFrom { index, done } => (self.write(|log| log.truncate_from(index)).await, done),
            Operation::PurgeThrough { index, marker, done } => {
                (self.write(|log| log.purge_through(index, marker.clone())).await, done)
            }
        };
        // The caller may no longer wait.
        let _ = done.send(result);
    }

    async fn write(&mut self, attempt: impl Fn(&RaftLog) -> Result<(), LogError>) -> io::Result<()> {
        if let Some(failure) = &self.failure {
            return Err(io::Error::other(failure.clone()));
        }
        loop {
            self.state.writing.store(true, Ordering::Relaxed);
            thread::wait_for_disk().await;
            let attempted = self.unless_stopped(&attempt);
            self.state.writing.store(false, Ordering::Relaxed);
            let error = match attempted? {
                Ok(()) => {
                    self.state.no_space.store(false, Ordering::Relaxed);
                    return Ok(());
                }
                Err(error) => error,
            };
            let may_succeed_later = matches!(error, LogError::Engine(EngineError::NoSpace));
            if !may_succeed_later || self.state.closing.load(Ordering::Relaxed) {
                tracing::error!(%error, "failed to write the raft log; this member stops");
                self.failure = Some(error.to_string());
                return Err(io::Error::other(error));
            }
            if !self.state.no_space.swap(true, Ordering::Relaxed) {
                tracing::error!("no space left on the disk of the raft log; retrying");
            }
            thread::sleep(NO_SPACE_RETRY_DELAY).await;
        }
    }

    /// Holds the lock for which [`Writer::stop`] waits.
    fn unless_stopped<T>(&self, attempt: impl Fn(&RaftLog) -> T) -> io::Result<T> {
        let stopped = self.state.stopped.lock();
        if *stopped {
            return Err(io::Error::other("the log writer has stopped"));
        }
        Ok(attempt(&self.log))
    }
}

fn copy_result(result: &io::Result<()>) -> io::Result<()> {
    match result {
        Ok(()) => Ok(()),
        Err(error) => Err(io::Error::new(error.kind(), error.to_string())),
    }
}

fn writer_stopped() -> io::Error {
    io::Error::other("the log writer has stopped")
}
