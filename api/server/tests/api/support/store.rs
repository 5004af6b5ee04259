//! The store of a member that can be behind the others. It can also delay writes, and counts the rows that are read.

use std::{
    ops::ControlFlow,
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicU64, Ordering},
    },
    time::Duration,
};

use async_trait::async_trait;
use parking_lot::Mutex;
use trireme_storage::{
    content::Content,
    local::LocalStore,
    model::{EventBatch, KeyRange, RangeRequest, RangeResult, Revision, Transaction, TransactionResult},
    rows::{Row, RowVisitor},
    store::{Store, StoreError, Watch},
};

pub struct MemberStore {
    store: Arc<LocalStore>,
    /// The last revision that the member has applied, if it is behind. It catches up with the next linearizable read.
    pub stopped_at: Mutex<Option<Revision>>,
    /// The delay before a transaction is applied, and before a read barrier is answered.
    pub write_delay: Duration,
    /// The delay before the watch delivers each change.
    pub watch_delay: Arc<Mutex<Duration>>,
    /// Read barriers that begin while this is set never end.
    pub is_cut_off: AtomicBool,
    /// How many transactions have been sent.
    pub transactions: AtomicU64,
    /// How many read barriers have been asked for.
    pub barriers: AtomicU64,
    /// How many rows have been read.
    pub rows_read: AtomicU64,
    /// Visits of ranges wait while this is set.
    pub holds_visits: AtomicBool,
    /// Whether it refuses every transaction that is not exempt from the size limit.
    pub is_full: AtomicBool,
}

impl MemberStore {
    pub fn new(store: Arc<LocalStore>, write_delay: Duration) -> Arc<Self> {
        Arc::new(Self {
            store,
            stopped_at: Mutex::new(None),
            write_delay,
            watch_delay: Arc::default(),
            is_cut_off: AtomicBool::new(false),
            transactions: AtomicU64::new(0),
            barriers: AtomicU64::new(0),
            rows_read: AtomicU64::new(0),
            holds_visits: AtomicBool::new(false),
            is_full: AtomicBool::new(false),
        })
    }
}

struct DelayedWatch {
    watch: Box<dyn Watch>,
    delay: Arc<Mutex<Duration>>,
}

#[async_trait]
impl Watch for DelayedWatch {
    async fn next(&mut self) -> Result<EventBatch, StoreError> {
        let batch = self.watch.next().await;
        let delay = *self.delay.lock();
        if !delay.is_zero() {
            tokio::time::sleep(delay).await;
        }
        batch
    }
}

#[async_trait]
impl Store for MemberStore {
    async fn transact(&self, transaction: Transaction) -> Result<TransactionResult, StoreError> {
        if self.is_full.load(Ordering::Relaxed) {
            return Err(StoreError::SizeLimit { size_bytes: 3 << 20, limit_bytes: 2 << 20 });
        }
        self.transact_exempt_from_limit(transaction).await
    }

    async fn transact_exempt_from_limit(&self, transaction: Transaction) -> Result<TransactionResult, StoreError> {
        self.transactions.fetch_add(1, Ordering::Relaxed);
        if !self.write_delay.is_zero() {
            tokio::time::sleep(self.write_delay).await;
        }
        self.store.transact(transaction).await
    }

    async fn read_barrier(&self) -> Result<Revision, StoreError> {
        if self.is_cut_off.load(Ordering::Relaxed) {
            return std::future::pending().await;
        }
        *self.stopped_at.lock() = None;
        self.barriers.fetch_add(1, Ordering::Relaxed);
        let revision = self.store.read_barrier().await;
        if !self.write_delay.is_zero() {
            tokio::time::sleep(self.write_delay).await;
        }
        revision
    }

    async fn range(&self, mut request: RangeRequest) -> Result<RangeResult, StoreError> {
        request.revision = request.revision.or(*self.stopped_at.lock());
        self.store.range(request).await
    }

    fn visit(&self, range: &KeyRange, revision: Option<Revision>, visitor: &mut RowVisitor<'_>) -> Result<Revision, StoreError> {
        // The limit lets a test end that fails before it clears the flag.
        for _ in (0..30_000).take_while(|_| self.holds_visits.load(Ordering::Relaxed)) {
            std::thread::sleep(Duration::from_millis(1));
        }
        let mut counting = |row: Row<'_>| -> ControlFlow<()> {
            self.rows_read.fetch_add(1, Ordering::Relaxed);
            visitor(row)
        };
        self.store.visit(range, revision.or(*self.stopped_at.lock()), &mut counting)
    }

    async fn watch(&self, from: Revision) -> Result<Box<dyn Watch>, StoreError> {
        Ok(Box::new(DelayedWatch { watch: self.store.watch(from).await?, delay: self.watch_delay.clone() }))
    }

    async fn compact(&self, revision: Revision) -> Result<(), StoreError> {
        self.store.compact(revision).await
    }

    async fn content_at(&self, revision: Revision) -> Result<Content, StoreError> {
        self.store.content_at(revision).await
    }

    fn revision(&self) -> Revision {
        self.store.revision()
    }

    fn compacted_revision(&self) -> Revision {
        self.store.compacted_revision()
    }
}
