//! The replicated state in one engine: values, history, leases, and the position in the Raft log.
//!
//! One caller applies entries. Any number of callers read and watch at the same time. `apply` evaluates a whole batch against a
//! view of the engine and writes all changes in one engine batch. Only then do readers and watchers see them.

pub mod install;
mod read;
mod size;
pub mod watch;

use std::sync::Arc;

use bytes::Bytes;
use parking_lot::{Mutex, MutexGuard, RwLock};

use crate::{
    command::{ApplyBatch, CommandResult},
    content::Content,
    data_size::DataSize,
    engine,
    engine::{Durability, Engine, EngineError, Keyspace, Space, View, WriteBatch},
    event_hub::EventHub,
    fail_point, format,
    format_number::Purpose,
    hash_history::HashHistory,
    layout::{APPLIED_KEY, HEAD_KEY, Head},
    lease::Leases,
    metrics::StorageMetrics,
    model::{EventBatch, Lease, LeaseId, Revision},
    overlay::Overlay,
    planted_bug,
    recent_values::RecentValues,
    snapshot::SnapshotSource,
    store::StoreError,
    transaction,
};

/// The state of one member. Clones share it.
#[derive(Clone)]
pub struct StateMachine {
    inner: Arc<Inner>,
}

struct Inner {
    engine: Arc<dyn Engine>,
    /// Locked by every change of the state: apply and install.
    writer: Mutex<Writer>,
    /// The applied state for readers. The writer updates it after the engine's write.
    published: RwLock<Published>,
    /// Locked during the engine's write, so that no reader finds an older value here than another one has found in the engine.
    recent: RwLock<RecentValues>,
    hub: EventHub,
    metrics: StorageMetrics,
}

#[derive(Clone, Default)]
struct Published {
    head: Head,
    applied: Option<Bytes>,
    leases: Leases,
    hashes: HashHistory,
    size: DataSize,
}

/// The revision and the checksums of a state, all of the same moment. Members compare them.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StateSummary {
    /// Consensus's record of the last applied batch.
    pub applied: Option<Bytes>,
    pub revision: Revision,
    /// The rolling hash at `revision`.
    pub hash: u64,
    pub content: Content,
    /// The rolling hash at some older revisions.
    pub samples: Vec<(Revision, u64)>,
}

#[derive(Default)]
struct Writer {
    /// A batch whose write failed. It may have reached the disk all the same.
    unconfirmed: Option<EvaluatedBatch>,
    is_closed: bool,
}

struct EvaluatedBatch {
    head: Head,
    applied: Bytes,
    leases: Leases,
    events: Vec<EventBatch>,
    hashes: Vec<(Revision, u64)>,
    results: Vec<Vec<CommandResult>>,
}

/// Reads everything that is kept in memory.
fn load(view: &dyn View) -> Result<Published, EngineError> {
    let head = Head::load(view)?;
    let applied = view.get(Keyspace::Meta, APPLIED_KEY)?;
    let leases = Leases::load(view)?;
    Ok(Published { head, applied, leases, hashes: HashHistory::starting_at(head.revision, head.hash), size: DataSize::default() })
}

impl StateMachine {
    /// Opens the state in `engine`, or creates one at revision 0.
    ///
    /// # Errors
    /// [`EngineError::NewerFormat`] or [`EngineError::Foreign`] if the engine contains something else. Nothing is changed then.
    pub fn open(engine: Arc<dyn Engine>) -> Result<Self, EngineError> {
        Self::open_with_metrics(engine, StorageMetrics::default())
    }

    /// As [`StateMachine::open`], reporting durations to `metrics`.
    pub fn open_with_metrics(engine: Arc<dyn Engine>, metrics: StorageMetrics) -> Result<Self, EngineError> {
        format::check_or_initialize(engine.as_ref(), Purpose::State)?;
        let published = engine::read(engine.as_ref(), load)?;
        engine.discard_below(published.head.compacted.0);
        let hub = EventHub::new(published.head.revision);
        let inner = Inner {
            engine,
            writer: Mutex::default(),
            published: RwLock::new(published),
            recent: RwLock::default(),
            hub,
            metrics,
        };
        Ok(Self { inner: Arc::new(inner) })
    }

    /// Consensus's record of the last applied batch.
    pub fn applied(&self) -> Option<Bytes> {
        self.inner.published.read().applied.clone()
    }

    /// Applies committed entries and stores `batch.applied`, in one engine batch. Returns the result of each command of each
    /// entry. `batch.applied` must differ from that of every earlier batch.
    ///
    /// # Errors
    /// After [`StoreError::NoSpace`] and [`StoreError::Failed`], nothing of the batch is visible. The caller can only retry the
    /// same batch: the failed write may have reached the disk, so another batch must not replace it.
    pub fn apply(&self, batch: &ApplyBatch) -> Result<Vec<Vec<CommandResult>>, StoreError> {
        let mut writer = self.writer()?;
        if let Some(results) = self.resolve_unconfirmed_batch(&mut writer, &batch.applied)? {
            return Ok(results);
        }
        fail_point!("apply/evaluate/before");
        let (evaluated, rows) = self.evaluate(batch)?;
        fail_point!("apply/write/before");
        if let Err(error) = self.write(&rows, &evaluated.events) {
            writer.unconfirmed = Some(evaluated);
            return Err(error.into());
        }
        fail_point!("apply/write/after");
        let results = self.publish(evaluated);
        fail_point!("apply/publish/after");
        Ok(results)
    }

    /// Writes the rows of a batch, and records its events in the recent values.
    fn write(&self, rows: &WriteBatch, events: &[EventBatch]) -> Result<(), EngineError> {
        let mut recent = self.inner.recent.write();
        let write = |rows: &WriteBatch| self.inner.engine.write(rows, Durability::NoSync);
        let written = self
            .inner
            .metrics
            .backend_commit
            .time(|| if planted_bug!("apply/two-batches") { rows.halves().iter().try_for_each(write) } else { write(rows) });
        match written {
            Ok(()) => {
                for batch in events.iter() {
                    recent.record(batch);
                }
            }
            // The rows may appear when the engine is reopened.
            Err(_) => *recent = RecentValues::default(),
        }
        written
    }

    /// Locks the state for a change. Fails after [`StateMachine::close`].
    fn writer(&self) -> Result<MutexGuard<'_, Writer>, StoreError> {
        let writer = self.inner.writer.lock();
        if writer.is_closed { Err(StoreError::Failed("the state machine is closed".into())) } else { Ok(writer) }
    }

    /// Checks whether a batch whose write failed is on disk, and publishes it if so. Returns its results if it is the batch
    /// `applied`, which the caller retries.
    fn resolve_unconfirmed_batch(
        &self,
        writer: &mut Writer,
        applied: &Bytes,
    ) -> Result<Option<Vec<Vec<CommandResult>>>, StoreError> {
        let Some(unconfirmed) = &writer.unconfirmed else {
            return Ok(None);
        };
        let is_on_disk = self.inner.engine.get(Keyspace::Meta, APPLIED_KEY)?.as_ref() == Some(&unconfirmed.applied);
        let batch = match writer.unconfirmed.take() {
            Some(batch) if is_on_disk => batch,
            _ => return Ok(None),
        };
        let is_retried = batch.applied == applied;
        let results = self.publish(batch);
        if is_retried {
            return Ok(Some(results));
        }
        Err(StoreError::Failed("the batch that failed before was applied after all; continue after its applied record".into()))
    }

    fn evaluate(&self, batch: &ApplyBatch) -> Result<(EvaluatedBatch, WriteBatch), StoreError> {
        let (head, leases) = {
            let published = self.inner.published.read();
            (published.head, published.leases.clone())
        };
        engine::read(self.inner.engine.as_ref(), |view| {
            let recent = self.inner.recent.read();
            let mut overlay = Overlay::new(view, &recent, head, leases);
            let mut results = Vec::with_capacity(batch.entries.len());
            for entry in &batch.entries {
                let mut responses = Vec::with_capacity(entry.commands.len());
                for command in &entry.commands {
                    responses.push(transaction::execute(&mut overlay, entry.term, command)?);
                }
                results.push(responses);
            }
            let evaluated = EvaluatedBatch {
                head: overlay.head,
                applied: batch.applied.clone(),
                leases: overlay.leases.clone(),
                events: std::mem::take(&mut overlay.events),
                hashes: std::mem::take(&mut overlay.hashes),
                results,
            };
            let mut rows = overlay.into_rows();
            rows.put(Keyspace::Meta, HEAD_KEY, evaluated.head.encode());
            rows.put(Keyspace::Meta, APPLIED_KEY, batch.applied.clone());
            Ok((evaluated, rows))
        })
    }

    /// Shows a batch to readers and watchers.
    fn publish(&self, batch: EvaluatedBatch) -> Vec<Vec<CommandResult>> {
        let compacted = {
            let mut published = self.inner.published.write();
            assert!(batch.head.revision >= published.head.revision, "revisions never decrease");
            let compacted = (batch.head.compacted > published.head.compacted).then_some(batch.head.compacted);
            published.head = batch.head;
            published.applied = Some(batch.applied);
            published.leases = batch.leases;
            published.size.record(&batch.events);
            for (revision, hash) in batch.hashes {
                published.hashes.push(revision, hash);
            }
            compacted
        };
        self.inner.hub.publish(batch.events);
        if let Some(compacted) = compacted {
            fail_point!("compaction/publish/after");
            self.discard_below(compacted);
        }
        batch.results
    }

    /// Lets the engine delete compacted rows.
    ///
    /// Call it after `compacted` is published: a reader that started earlier checks the published value after its read, and
    /// discards what it read. The compaction must also be durable first. Otherwise a power loss could restore a state that
    /// promises the deleted rows.
    fn discard_below(&self, compacted: Revision) {
        match self.inner.engine.sync() {
            Ok(()) => {
                fail_point!("compaction/discard/before");
                self.inner.engine.discard_below(compacted.0);
                fail_point!("compaction/discard/after");
            }
            Err(error) => tracing::warn!(%error, "failed to delete compacted history; retrying with the next compaction"),
        }
    }

    /// The newest revision.
    pub fn revision(&self) -> Revision {
        self.inner.published.read().head.revision
    }

    /// The oldest revision that can be read.
    pub fn compacted_revision(&self) -> Revision {
        self.inner.published.read().head.compacted
    }

    /// The newest revision and the rolling hash of all changes up to it. Members with the same data have the same hash.
    pub fn hash(&self) -> (Revision, u64) {
        let head = self.inner.published.read().head;
        (head.revision, head.hash)
    }

    /// The rolling hash at an earlier revision, to compare members that have applied different revisions. `None` if it is no
    /// longer known.
    pub fn hash_at(&self, revision: Revision) -> Option<u64> {
        self.inner.published.read().hashes.at(revision)
    }

    pub fn summary(&self) -> StateSummary {
        let published = self.inner.published.read();
        let Head { revision, hash, content, .. } = published.head;
        StateSummary { applied: published.applied.clone(), revision, hash, content, samples: published.hashes.samples() }
    }

    /// The number of keys.
    pub fn keys(&self) -> u64 {
        self.inner.published.read().head.content.keys
    }

    /// The owner of the state, as given to [`format::claim`].
    pub fn identity(&self) -> Result<Option<String>, StoreError> {
        Ok(format::identity(self.inner.engine.as_ref())?)
    }

    pub fn leases(&self) -> Vec<Lease> {
        self.inner.published.read().leases.all()
    }

    /// A lease and its keys.
    pub fn lease(&self, id: LeaseId) -> Option<(Lease, Vec<Bytes>)> {
        // The clone is cheap. Collecting many keys under the lock would delay writes.
        let leases = self.inner.published.read().leases.clone();
        Some((leases.get(id)?, leases.keys(id).ok()?))
    }

    /// Makes everything applied so far durable. Consensus calls it before it purges the log.
    pub fn flush(&self) -> Result<(), StoreError> {
        Ok(self.inner.engine.sync()?)
    }

    /// Takes a snapshot of the applied state. Reads every file once to compute checksums.
    pub fn begin_snapshot(&self) -> Result<SnapshotSource, StoreError> {
        fail_point!("snapshot/begin/before");
        self.inner.engine.prepare_checkpoint()?;
        // The writer's lock prevents changes, so the checkpoint contains exactly the published state.
        let (checkpoint, published) = {
            let writer = self.inner.writer.lock();
            if writer.unconfirmed.is_some() {
                return Err(StoreError::NoSpace);
            }
            (self.inner.engine.checkpoint()?, self.inner.published.read().clone())
        };
        fail_point!("snapshot/checkpoint/after");
        let identity = format::identity(self.inner.engine.as_ref())?;
        let Head { revision, hash, content, .. } = published.head;
        Ok(SnapshotSource::new(checkpoint, published.applied, (revision, hash), content.keys, identity)?)
    }

    /// The metrics that this state reports to.
    pub fn metrics(&self) -> &StorageMetrics {
        &self.inner.metrics
    }

    /// See [`Engine::exclusive_access_requested`].
    pub fn exclusive_access_requested(&self) -> bool {
        self.inner.engine.exclusive_access_requested()
    }

    /// The size of the state on disk. Blocks.
    pub fn size_bytes(&self) -> u64 {
        self.inner.engine.size_bytes()
    }

    /// The free space on the state's disk, as of the last check.
    pub fn space(&self) -> Space {
        self.inner.engine.space()
    }

    /// Ends every watch, so that the engine can be closed once the last handle is dropped. From now on, nothing is applied or
    /// installed: a pending operation of consensus must not reach an engine that another owner may open next.
    pub fn close(&self) {
        self.inner.writer.lock().is_closed = true;
        self.end_watches();
    }

    /// Ends every watch, and every later one as soon as it starts. Entries are still applied.
    pub fn end_watches(&self) {
        self.inner.hub.close();
    }
}
