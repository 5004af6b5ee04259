//! Watches of the state: the newest events from memory, older ones from history.
//!
//! A watcher stores only the next revision that it needs. It takes that revision from the [`EventHub`]. If the hub no longer has
//! it, the watcher reads a limited part of history. So no watcher misses an event, and a slow watcher costs no memory.

use std::collections::VecDeque;

use async_trait::async_trait;
use tokio::{sync::watch, task::JoinHandle};

use super::StateMachine;
use crate::{
    engine::{self, EngineError},
    event_hub::{BatchLocation, EventHub},
    history::{self, HistoryLimits},
    layout::Head,
    model::{EventBatch, Revision},
    overlay,
    store::{StoreError, Watch},
};

/// How much history a slow watcher reads at once.
const CATCH_UP_LIMITS: HistoryLimits = HistoryLimits { revisions: 128, bytes: 1 << 20 };

impl StateMachine {
    /// Watches all changes from revision `from` on, inclusive. Revision 0 is the same as 1.
    ///
    /// # Errors
    /// [`StoreError::Compacted`]; [`StoreError::FutureRevision`] if `from` is more than one past the current revision.
    pub fn watch(&self, from: Revision) -> Result<StateWatch, StoreError> {
        let mut head = self.inner.published.read().head;
        if from > head.revision.next() {
            // A client may have read a revision that is written but not published yet. It can start a watch after that revision.
            head = engine::read(self.inner.engine.as_ref(), Head::load)?;
        }
        if from < head.compacted {
            return Err(StoreError::Compacted { requested: from, compacted: head.compacted });
        }
        if from > head.revision.next() {
            return Err(StoreError::FutureRevision { requested: from, current: head.revision });
        }
        Ok(StateWatch::new(self.clone(), &self.inner.hub, from))
    }

    /// Reads events from history: complete revisions from `from` on.
    fn events_from(&self, from: Revision, limits: HistoryLimits) -> Result<Vec<EventBatch>, StoreError> {
        let batches = engine::read(self.inner.engine.as_ref(), |view| {
            // During the installation of a snapshot, the engine has the new data before they are published.
            overlay::check_readable(&Head::load(view)?, from)?;
            Ok::<_, StoreError>(history::events_from(view, from, limits)?)
        });
        self.check_not_compacted(from)?;
        let batches = batches?;
        if batches.is_empty() {
            return Err(EngineError::Corruption(format!("the changes of revision {from} are missing")).into());
        }
        Ok(batches)
    }
}

/// A watcher of a state machine.
pub struct StateWatch {
    machine: StateMachine,
    next: Revision,
    /// Events that were read from history.
    buffered: VecDeque<EventBatch>,
    /// The running read of history. If a caller stops waiting for it, the next call continues.
    reading: Option<JoinHandle<Result<Vec<EventBatch>, StoreError>>>,
    newest: watch::Receiver<Option<Revision>>,
}

enum NextBatch {
    Ready(EventBatch),
    /// The batch must be read from history, which blocks.
    InHistory,
    NotYet,
}

impl StateWatch {
    fn new(machine: StateMachine, hub: &EventHub, from: Revision) -> Self {
        Self { machine, next: from.max(Revision(1)), buffered: VecDeque::new(), reading: None, newest: hub.subscribe() }
    }

    fn find_next(&mut self) -> NextBatch {
        let batch = match self.buffered.pop_front() {
            Some(batch) => batch,
            None => match self.machine.inner.hub.find(self.next) {
                BatchLocation::Hub(batch) => batch,
                BatchLocation::History => return NextBatch::InHistory,
                BatchLocation::Future => return NextBatch::NotYet,
            },
        };
        assert_eq!(batch.revision, self.next, "a watch neither skips nor repeats a revision");
        self.next = self.next.next();
        NextBatch::Ready(batch)
    }

    /// Reads the next events from history, on a thread for blocking work.
    async fn catch_up(&mut self) -> Result<(), StoreError> {
        let reading = self.reading.get_or_insert_with(|| {
            let machine = self.machine.clone();
            let from = self.next;
            trireme_system::spawn_blocking(move || machine.events_from(from, CATCH_UP_LIMITS))
        });
        let read = reading.await.map_err(|error| StoreError::Failed(error.to_string()));
        self.reading = None;
        self.buffered = read??.into();
        Ok(())
    }
}

#[async_trait]
impl Watch for StateWatch {
    async fn next(&mut self) -> Result<EventBatch, StoreError> {
        loop {
            if self.newest.borrow().is_none() {
                return Err(store_closed());
            }
            // A watcher that is far behind must let other tasks run.
            tokio::task::consume_budget().await;
            match self.find_next() {
                NextBatch::Ready(batch) => return Ok(batch),
                NextBatch::InHistory => {
                    self.catch_up().await?;
                    continue;
                }
                NextBatch::NotYet => {}
            }
            let wanted = self.next;
            self.newest.wait_for(|newest| newest.is_none_or(|newest| newest >= wanted)).await.map_err(|_| store_closed())?;
        }
    }
}

fn store_closed() -> StoreError {
    StoreError::Unavailable("the store is closed".into())
}
