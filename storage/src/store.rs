//! The interface of the replicated store for the API servers: transactions, linearizable reads, watches, leases.
//!
//! `consensus` implements it over Raft. [`crate::local::LocalStore`] implements it over one engine, for tests and tools.

use async_trait::async_trait;
use bytes::Bytes;
use serde::{Deserialize, Serialize};

use crate::{
    content::Content,
    engine::EngineError,
    model::{EventBatch, KeyRange, Lease, LeaseId, RangeRequest, RangeResult, Revision, Term, Transaction, TransactionResult},
    rows::RowVisitor,
};

/// Why a request to the store failed.
#[derive(Clone, Debug, thiserror::Error, PartialEq, Eq, Serialize, Deserialize)]
pub enum StoreError {
    /// The requested revision is older than the history.
    #[error("revision {requested} has been compacted; the oldest is {compacted}")]
    Compacted { requested: Revision, compacted: Revision },
    /// The requested revision does not exist yet.
    #[error("revision {requested} is in the future; the newest is {current}")]
    FutureRevision { requested: Revision, current: Revision },
    /// The transaction belongs to another term than the current one. Nothing was changed.
    #[error("the write was fenced: it belongs to term {stamped}, and the term is {current}")]
    Fenced { stamped: Term, current: Term },
    /// The transaction is malformed, for example because of an empty key. Nothing was changed.
    #[error("invalid transaction: {0}")]
    InvalidTransaction(String),
    /// No leader or no quorum could be reached. Nothing was changed.
    #[error("the store is unavailable: {0}")]
    Unavailable(String),
    /// The request was sent, but no response came. It may have been applied, or may still be.
    #[error("the outcome is unknown: {0}")]
    Unknown(String),
    /// The disk is full. Nothing was changed.
    #[error("no space left on the disk of the store")]
    NoSpace,
    /// The store stopped because of an I/O error or corruption.
    #[error("the store has failed: {0}")]
    Failed(String),
    /// The lease does not exist, or no longer. Nothing was changed.
    #[error("requested lease {} not found", .0.0)]
    LeaseNotFound(LeaseId),
    /// A lease with this id exists already. Nothing was changed.
    #[error("lease {} already exists", .0.0)]
    LeaseExists(LeaseId),
    /// A put should keep the value or the lease of a key that does not exist. Nothing was changed.
    #[error("key not found")]
    KeyNotFound,
    /// A transaction would put a key twice, or put and delete it. Nothing was changed.
    #[error("duplicate key given in txn request")]
    DuplicateKey,
    /// This member's data differ from the majority's, so it no longer serves.
    #[error("the data of this member have diverged from the group's; it does not serve: {0}")]
    Diverged(String),
    /// Too many bytes of writes wait on this member. Nothing was changed.
    #[error("too many writes are waiting on this member; try again later")]
    Busy,
    /// The write would grow a store that has reached its size limit. Nothing was changed.
    #[error(
        "the store has reached its size limit ({} of {} MiB); delete objects, or give the masters more memory or a higher --store-size-limit",
        size_bytes >> 20,
        limit_bytes >> 20
    )]
    SizeLimit { size_bytes: u64, limit_bytes: u64 },
}

impl From<EngineError> for StoreError {
    fn from(error: EngineError) -> Self {
        match error {
            EngineError::NoSpace => Self::NoSpace,
            other => Self::Failed(other.to_string()),
        }
    }
}

/// A key-value store with revisions. Every method can be called on any member of the group. In a master, `Consensus`
/// implements it, and the API server wraps that in its `EncryptedStore`.
#[async_trait]
pub trait Store: Send + Sync + 'static {
    /// Runs a transaction. `Ok` means that it is durable on a majority and applied on this member. Transactions that only read
    /// are linearizable, too.
    async fn transact(&self, transaction: Transaction) -> Result<TransactionResult, StoreError>;

    /// As [`Store::transact`], but never refused with [`StoreError::SizeLimit`]. For the writes that keep a full cluster running
    /// and let an administrator repair it. Clients must not be able to grow the store much with them.
    async fn transact_exempt_from_limit(&self, transaction: Transaction) -> Result<TransactionResult, StoreError> {
        self.transact(transaction).await
    }

    /// Waits until this member has applied every write that any member acknowledged before the call. Returns this member's
    /// revision. A local read after it is linearizable.
    async fn read_barrier(&self) -> Result<Revision, StoreError>;

    /// Reads this member's state, without a barrier.
    async fn range(&self, request: RangeRequest) -> Result<RangeResult, StoreError>;

    /// Visits the keys of a range in this member's state in key order, at `revision` or at the newest one, until the visitor
    /// breaks. Without a barrier. Returns the store's revision at the time of the read. Blocks.
    ///
    /// # Errors
    /// As [`Store::range`]. After an error, the rows that were already visited may be wrong.
    fn visit(&self, range: &KeyRange, revision: Option<Revision>, visitor: &mut RowVisitor<'_>) -> Result<Revision, StoreError>;

    /// Watches all changes from revision `from` on, inclusive. `from` can be at most one past the current revision.
    async fn watch(&self, from: Revision) -> Result<Box<dyn Watch>, StoreError>;

    /// Deletes the history below `revision`. After that, reads and watches of older revisions fail with
    /// [`StoreError::Compacted`].
    async fn compact(&self, revision: Revision) -> Result<(), StoreError>;

    /// The number and the hash of all key-values at `revision`, computed from this member's disk. Reads everything.
    async fn content_at(&self, revision: Revision) -> Result<Content, StoreError>;

    /// Checks that this member may answer from its caches.
    ///
    /// # Errors
    /// [`StoreError::Diverged`]: even data that was read earlier must not be served.
    fn check_serving(&self) -> Result<(), StoreError> {
        Ok(())
    }

    /// This member's revision.
    fn revision(&self) -> Revision;

    /// The oldest revision that can still be read.
    fn compacted_revision(&self) -> Revision;
}

/// The leases of a store. A lease that is not kept alive ends, and its keys are deleted. Every method can be called on any member
/// of the group.
#[async_trait]
pub trait Leases: Send + Sync + 'static {
    /// Grants a lease. The caller chooses the id, which must not be 0.
    async fn grant_lease(&self, id: LeaseId, ttl_seconds: u64) -> Result<Lease, StoreError>;

    /// Ends a lease and deletes its keys. Returns the store's new revision.
    async fn revoke_lease(&self, id: LeaseId) -> Result<Revision, StoreError>;

    /// Restarts the time of a lease.
    async fn keep_lease_alive(&self, id: LeaseId) -> Result<Lease, StoreError>;

    /// A lease and its keys, as this member knows them, without a barrier.
    fn lease(&self, id: LeaseId) -> Option<(Lease, Vec<Bytes>)>;

    /// All leases that this member knows, sorted by id.
    fn leases(&self) -> Vec<Lease>;

    /// The current time of the clock that [`Lease::deadline_ms`] refers to, in Unix milliseconds.
    fn now_ms(&self) -> u64;
}

/// A running watch. It never skips, repeats or reorders events. If the reader is slow, events wait in history, not in memory.
#[async_trait]
pub trait Watch: Send {
    /// The changes of the next transaction.
    ///
    /// # Errors
    /// [`StoreError::Compacted`] if the reader fell so far behind that history no longer contains them. The watch has then ended.
    async fn next(&mut self) -> Result<EventBatch, StoreError>;
}
