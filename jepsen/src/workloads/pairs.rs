//! Writers that put pairs of keys. Each pair is written once, in one transaction with the writer's register.
//!
//! So the data shows a write that was applied only in part, or applied although its client was told that it failed.

use std::{
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering},
    },
    time::Duration,
};

use anyhow::{Result, anyhow};
use tokio::task::JoinHandle;
use tonic::Status;

use crate::{client::Client, wait::soon};

/// The pause of a writer between two writes, so that the tested processes get enough CPU time.
const PAUSE: Duration = Duration::from_millis(8);
/// The pause after a write that was not acknowledged.
const PAUSE_AFTER_FAILURE: Duration = Duration::from_millis(30);

/// The result of a write, as its client knows it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum WriteResult {
    /// It was applied at this revision.
    Acknowledged(i64),
    /// It was certainly not applied.
    Failed,
    /// It may have been applied.
    Unknown,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Write {
    pub writer: usize,
    /// Counts the writes of this writer.
    pub number: u64,
    /// When the request was sent and when it ended, by the [`EventClock`].
    pub invoked: u64,
    pub completed: u64,
    pub outcome: WriteResult,
}

/// A logical clock: it counts events, so that their order is known without a wall clock.
#[derive(Debug, Default)]
pub struct EventClock(AtomicU64);

impl EventClock {
    /// The time of an event. It is greater than the time of every event that ended before.
    pub fn tick(&self) -> u64 {
        self.0.fetch_add(1, Ordering::SeqCst)
    }
}

/// The keys and the value of one write.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PairKeys {
    pub left: String,
    pub right: String,
    /// The value of both halves.
    pub value: String,
    /// Every write of the writer sets this key to the write's number.
    pub register: String,
}

impl PairKeys {
    pub fn new(run: &str, writer: usize, number: u64) -> Self {
        let base = format!("{run}/{writer}");
        Self {
            left: format!("{base}/{number}/left"),
            right: format!("{base}/{number}/right"),
            value: format!("{base}/{number}"),
            register: format!("{base}/register"),
        }
    }
}

/// Running writers.
pub struct Writers {
    stop: Arc<AtomicBool>,
    pause: Arc<AtomicBool>,
    acknowledged: Arc<AtomicUsize>,
    tasks: Vec<JoinHandle<Vec<Write>>>,
}

impl Writers {
    /// Starts one writer for each client. Their keys have the prefix `run`.
    pub fn start(run: &str, clients: Vec<Client>) -> Self {
        let [stop, pause] = [Arc::<AtomicBool>::default(), Arc::default()];
        let acknowledged: Arc<AtomicUsize> = Arc::default();
        let clock = Arc::new(EventClock::default());
        let start = |(writer, client): (usize, Client)| {
            let run = run.to_owned();
            let [stop, pause] = [stop.clone(), pause.clone()];
            let acknowledged = acknowledged.clone();
            let clock = clock.clone();
            tokio::spawn(async move {
                let mut history = Vec::new();
                for number in 1.. {
                    if stop.load(Ordering::Relaxed) {
                        break;
                    }
                    while pause.load(Ordering::Relaxed) {
                        tokio::time::sleep(PAUSE).await;
                    }
                    let write = write(&run, writer, number, &client, &clock).await;
                    history.push(write);
                    if let WriteResult::Acknowledged(_) = write.outcome {
                        acknowledged.fetch_add(1, Ordering::Relaxed);
                        tokio::time::sleep(PAUSE).await;
                    } else {
                        tokio::time::sleep(PAUSE_AFTER_FAILURE).await;
                    }
                }
                history
            })
        };
        let tasks = clients.into_iter().enumerate().map(start).collect();
        Self { stop, pause, acknowledged, tasks }
    }

    /// Makes the writers wait before their next write, until [`Writers::resume`].
    pub fn pause(&self) {
        self.pause.store(true, Ordering::Relaxed);
    }

    pub fn resume(&self) {
        self.pause.store(false, Ordering::Relaxed);
    }

    /// Waits until `count` more writes have been acknowledged.
    ///
    /// # Errors
    /// When that takes too long.
    pub async fn wait_for_acknowledged(&self, count: usize) -> Result<()> {
        let wanted = self.acknowledged.load(Ordering::Relaxed) + count;
        soon("writes are acknowledged", || async {
            let now = self.acknowledged.load(Ordering::Relaxed);
            if now >= wanted { Ok(()) } else { Err(anyhow!("{now} of {wanted}")) }
        })
        .await
    }

    /// Stops the writers and returns their writes.
    ///
    /// # Errors
    /// When a writer has panicked.
    pub async fn stop(self) -> Result<Vec<Write>> {
        self.stop.store(true, Ordering::Relaxed);
        let mut history = Vec::new();
        for task in self.tasks {
            history.extend(task.await?);
        }
        Ok(history)
    }
}

async fn write(run: &str, writer: usize, number: u64, client: &Client, clock: &EventClock) -> Write {
    let keys = PairKeys::new(run, writer, number);
    let pairs = vec![(keys.left, keys.value.clone()), (keys.right, keys.value), (keys.register, number.to_string())];
    let invoked = clock.tick();
    let response = client.put_all(pairs).await;
    let completed = clock.tick();
    let outcome = match response {
        Ok(revision) => WriteResult::Acknowledged(revision),
        Err(status) if is_definite(&status) => WriteResult::Failed,
        Err(_) => WriteResult::Unknown,
    };
    Write { writer, number, invoked, completed, outcome }
}

/// Whether the write was certainly not applied, because there was no leader to propose it.
fn is_definite(status: &Status) -> bool {
    status.message() == "etcdserver: no leader"
}
